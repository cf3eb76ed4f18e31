Feature: Orders

  Scenario: An order is accepted
    Given the messages M1
    When all messages are submitted
    And the system is idle
