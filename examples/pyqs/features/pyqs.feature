Feature: PyQS

  Scenario: the worker crashes during one of five jobs
    Given the messages M1 to M5
    And the worker is killed before "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |

  Scenario: a child process crashes during a job
    Given the message M1
    And the visibility is 8
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
