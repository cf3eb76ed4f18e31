Feature: Limitations of RQ

  # Without `Retry`, RQ marks the job as failed and never runs it again.
  Scenario: the work horse process crashes during a job
    Given the message M1
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed | 1 |
