Feature: What RQ does not promise

  # Without `Retry` the job is set aside as failed, and never runs again.
  Scenario: the work horse dies with a job in hand
    Given the message M1
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed | 1 |
