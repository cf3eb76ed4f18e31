Feature: taskiq on a Redis stream

  Scenario: five jobs complete
    Given the messages M1 to M5
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |

  Scenario: the job of a crashed worker is retried when the next job arrives
    Given the messages M1 to M2
    And the worker is held at charging of M1 once
    When M1 is submitted
    And M1 has reached charging
    And the worker is killed
    And M2 is submitted
    Then the totals are
      | completed         | 2 |
      | left in queue     | 0 |
      | external requests | 2 |
    And M1 was received 2 times
