Feature: Limitations of Celery on RabbitMQ

  # By default, Celery acknowledges the message before the task starts.
  Scenario: a pool process crashes without task_acks_late
    Given the message M1
    And the acknowledgement is early
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |

  # Without task_reject_on_worker_lost, the parent acknowledges the task of a crashed child.
  Scenario: a pool process crashes with only task_acks_late
    Given the message M1
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |
