Feature: Redis restarts
  Scenario: The worker consumes again after each restart
    Given the messages M1 to M4
    When M1 is submitted
    And the system is idle
    And the redis dies
      | until | 4s |
    And the client submits M2 until it gets a job ID
    And M2 reaches charged within 30s
    And the system is idle
    And the redis dies
      | until | 4s |
    And the client submits M3 until it gets a job ID
    And M3 reaches charged within 30s
    And the system is idle
    And the redis dies
      | until | 4s |
    And the client submits M4 until it gets a job ID
    Then M4 reaches charged within 30s
