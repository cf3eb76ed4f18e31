Feature: A Redis outage that hits the acknowledgement of a job
  Scenario: The worker runs the next job
    Given the messages M1 to M2
    And the redis resets connections
      | from  | charged of M1 |
      | until | 2s            |
    When M1 is submitted
    And M1 has reached charged
    And the client submits M2 until it gets a job ID
    Then M2 reaches charged within 20s
