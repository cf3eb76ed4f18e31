Feature: procrastinate

  Scenario: five jobs complete
    Given the messages M1 to M5
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |

  Scenario: a periodic task retries the job of a crashed worker
    Given the message M1
    And the variable RETRY_STALLED of the worker is "1"
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then M1 is completed within 15 minutes

  Scenario: the worker crashes right after it finishes a job
    Given the messages M1 to M5
    And the worker is killed at finished of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |
