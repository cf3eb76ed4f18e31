Feature: Limitations of Dramatiq on SQS

  # 12 hours is the default in dramatiq-sqs.
  Scenario: the worker crashes during a job with a 12-hour visibility timeout
    Given the message M1
    And the visibility is 43200
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
