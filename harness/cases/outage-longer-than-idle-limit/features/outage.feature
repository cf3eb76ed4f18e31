Feature: An outage with a duration

  Scenario: all jobs finish after the outage
    Given the messages M1 to M3
    When the courier goes down for 45 seconds
    And all messages are submitted
    Then all messages are completed

  Scenario: an outage of ten minutes starts in a running system
    Given the messages M1 to M3
    When M1 is submitted
    And M1 is completed
    And the courier goes down
      | until | 10m |
    And M2 and M3 are submitted
    Then all messages are completed
