Feature: Copies

  Scenario: the SDK retries an error in a reply with status 200
    Given the messages M1
    And the worker gets error InternalError at copying of M1 once
    When M1 is submitted
    Then M1 finished as stored
