Feature: Random keys

  Scenario: a second upload under a new key is a second invoice
    Given the messages M1
    And the variable RANDOM_KEYS of the worker is "1"
    And the worker is killed at uploaded of M1 once
    When all messages are submitted
    Then M1 finished as invoiced
