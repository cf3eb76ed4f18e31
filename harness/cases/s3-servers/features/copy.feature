Feature: Copies

  Scenario: the SDK notices an error in a reply with status 200
    Given the messages M1
    And the worker gets error InternalError at copying of M1 once
    And the worker is expected to crash
    When M1 is submitted
    Then M1 finished as stored
    And the worker crashed 1 time
