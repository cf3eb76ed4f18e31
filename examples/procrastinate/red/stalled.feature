Feature: Limitations of procrastinate

  # The jobs of a crashed worker are retried only if you add a task for that:
  # https://procrastinate.readthedocs.io/en/stable/howto/production/retry_stalled_jobs.html
  Scenario: the worker crashes during a job
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed | 3 |
