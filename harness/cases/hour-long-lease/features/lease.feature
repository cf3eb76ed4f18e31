Feature: A lease of one hour

  Scenario: the sweeper gives the job of a dead worker back
    Given the message M1
    And the worker is killed at paid of M1 once
    When all messages are submitted
    And 55 minutes pass
    Then M1 has not reached done yet
    And M1 is completed within 15 minutes
    And the evictions of M1 is "0"
