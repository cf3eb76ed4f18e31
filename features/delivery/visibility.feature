Feature: A message stays invisible while its job works

  Scenario: a job that takes longer than the visibility timeout is received once
    Given the messages M1 and M2
    And 3 instances of the worker run
    And the visibility timeout is 2
    And the worker is delayed by 2500ms at read of M2 once
    And M1 waits at processing until M2 has reached committed
    When all messages are submitted
    Then the totals are
      | attempts started | 2 |
      | completed        | 2 |
      | left in queue    | 0 |
    And M1 and M2 were received 1 time
    And the visibility timeout of M1 was extended at least 1 time

  # Nothing is to show of it.
  @always
  Scenario: an extension that the queue swallows costs nothing
    Given the messages M1 and M2
    And 3 instances of the worker run
    And the visibility timeout is 3
    And the worker is delayed by 3500ms at read of M2 once
    And M1 waits at processing until M2 has reached committed
    And the queue drops all traffic
      | only  | ChangeMessageVisibility |
      | for   | M1                      |
      | until | 1 call                  |
    When all messages are submitted
    Then the totals are
      | attempts started | 2 |
      | completed        | 2 |
      | left in queue    | 0 |
      | outside requests | 2 |
    And M1 and M2 were received 1 time

  Scenario: nobody extends what was deleted
    Given the messages M1 and M2
    And the visibility timeout is 1
    And 2 instances of the worker run
    And the worker is held at processing of M2 once
    When M2 is submitted
    And M2 has reached processing
    And M1 is submitted
    And M1 has reached deleted
    And the visibility timeout of M2 has been extended 4 times
    And the held worker resumes
    Then the totals are
      | completed     | 2 |
      | left in queue | 0 |
    And no receipt handle was used after a delete or release

  Scenario: a failed attempt is followed by the pause that was configured, and by no extension
    Given the message M1
    And M1 is malformed
    And the attempt limit is 1
    And the retry backoff is 4s
    And the visibility timeout is 6
    And the job deadline is 5s
    And the outside timeout is 500ms
    When M1 is submitted
    Then the totals are
      | attempts started            | 1 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And the pause of a second of M1 is "true"
    And M1 reached released 1 time

  Scenario: nobody keeps a message for longer than its deadline
    Given the message M1
    And 2 instances of the worker run
    And the visibility timeout is 2
    And the job deadline is 1s
    And the outside timeout is 500ms
    And the worker is held at committing of M1 once
    When M1 is submitted
    Then M1 reaches stepped-back within 20s
    When the held worker resumes
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |

  Scenario: throttling and a dependency's failure are followed by the pause too
    Given the messages M1 to M3
    And the retry backoff is 1s
    And the worker gets error 429 at read of M1 once
    And the worker gets error 429 at outside-asked of M2 once
    And the worker gets error 503 at outside-asked of M3 once
    When all messages are submitted
    Then the totals are
      | attempts started | 6 |
      | attempts counted | 1 |
      | completed        | 3 |
    And M1 to M3 reached received no sooner than 900ms after released
