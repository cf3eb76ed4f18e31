Feature: Packing parcels

  Scenario: the worker crashes after it packs a parcel
    Given a customer with 3 orders
    And the worker crashes after packing M2
    When the customer places the orders
    Then every order has one parcel
    And the queue delivered M2 twice
    And M1 to M3 finished as completed
