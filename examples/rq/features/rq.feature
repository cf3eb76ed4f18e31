Feature: RQ

  Scenario: five jobs complete
    Given the messages M1 to M5
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |

  Scenario: the worker crashes right after it finishes a job
    Given the messages M1 to M5
    And the worker is killed at finished of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |
