Feature: Celery on SQS

  Scenario: one of five jobs fails and is retried
    Given the messages M1 to M5
    And the worker gets error 503 at "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |
    And M2 was sent 2 times

  Scenario: the whole worker crashes with task_acks_late
    Given the message M1
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received 2 times

  Scenario: a pool process crashes with task_reject_on_worker_lost
    Given the message M1
    And the acknowledgement is rejecting
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received 2 times
