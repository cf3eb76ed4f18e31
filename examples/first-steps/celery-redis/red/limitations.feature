Feature: Limitations of Celery on Redis

  # By default, Celery acknowledges the message before the task starts.
  Scenario: a pool process crashes without task_acks_late
    Given the message M1
    And the acknowledgement is early
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |

  # Without task_reject_on_worker_lost, the parent acknowledges the task of a crashed child.
  Scenario: a pool process crashes with only task_acks_late
    Given the message M1
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |

  # The message is redelivered while the worker waits for the ETA, and every delivery runs the task.
  Scenario: the ETA is later than the visibility timeout
    Given the message M1
    And the countdown is 4000
    When all messages are submitted
    And 70 minutes pass
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |

  # Celery emulates acknowledgements. Between the pop and the write to `unacked`, Redis has no copy.
  Scenario: the worker crashes right after it pops a message
    Given the message M1
    And the worker is killed after "BRPOP celery" of M1 once
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
