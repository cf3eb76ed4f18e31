Feature: what Dramatiq on SQS does not promise

  # The library's default.
  Scenario: a worker dies with a job that is hidden for twelve hours
    Given the message M1
    And the visibility is 43200
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
