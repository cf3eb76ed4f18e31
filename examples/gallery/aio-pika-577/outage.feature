Feature: A broker outage that outlasts the heartbeat timeout
  Scenario: The worker consumes again after the outage
    Given the messages M1 to M2
    When M1 is submitted
    And the system is idle
    And the broker hangs
      | until | 12s |
    And M2 is submitted
    Then M2 reaches charged within 25s
