Feature: PgQueuer

  Scenario: five jobs complete
    Given the messages M1 to M5
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |

  # Another worker claims the job after `heartbeat_timeout`.
  Scenario: the worker crashes during a job
    Given the message M1
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then M1 is completed within 5 minutes
    And the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received 2 times
