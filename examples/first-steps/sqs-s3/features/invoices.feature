Feature: Invoices

  Scenario: a second upload replaces the first
    Given the messages M1 to M2
    And the worker is killed at uploaded of M1 once
    When all messages are submitted
    Then M1 to M2 finished as invoiced
    And M1 was received 2 times
