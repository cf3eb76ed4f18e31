Feature: Visibility timeouts and retry backoff

  A message stays invisible while its job runs. After a failed attempt, it becomes visible again
  once the retry backoff has passed.

  Scenario: a job that outlasts the visibility timeout is received once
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
    And M1 and M2 were received once
    And the visibility timeout of M1 was extended at least once

  # The lost extension must have no visible effect.
  @always
  Scenario: one lost extension does not cause a redelivery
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
      | attempts started  | 2 |
      | completed         | 2 |
      | left in queue     | 0 |
      | external requests | 2 |
    And M1 and M2 were received once

  Scenario: a deleted message is no longer extended
    Given the messages M1 and M2
    # The first extension must come in time, although the worker's first calls are slow.
    And the visibility timeout is 2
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

  Scenario: a released message waits for the retry backoff and is no longer extended
    Given the message M1
    And M1 is malformed
    And the attempt limit is 1
    And the retry backoff is 4s
    And the visibility timeout is 6
    And the job deadline is 5s
    And the partner timeout is 500ms
    When M1 is submitted
    Then the totals are
      | attempts started            | 1 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And the retry delay check of M1 is "true"
    And M1 reached released once

  Scenario: extensions stop at the job deadline
    Given the message M1
    And 2 instances of the worker run
    And the visibility timeout is 2
    And the job deadline is 1s
    And the partner timeout is 500ms
    And the worker is held at committing of M1 once
    When M1 is submitted
    Then M1 reaches stepped-back within 20s
    When the held worker resumes
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |

  Scenario: rate limits and dependency errors also trigger the retry backoff
    Given the messages M1 to M3
    And the retry backoff is 1s
    And the worker gets error 429 at read of M1 once
    And the worker gets error 429 at partner-sending of M2 once
    And the worker gets error 503 at partner-sending of M3 once
    When all messages are submitted
    Then the totals are
      | attempts started | 6 |
      | attempts counted | 1 |
      | completed        | 3 |
    And M1 to M3 reached received no sooner than 900ms after released

  Scenario Outline: a throttled job waits for the Retry-After of the <dependency>
    Given the message M1
    And the <dependency> responds with 429
      | only               | <call> |
      | until              | 1 call |
      | header Retry-After | 2      |
    When M1 is submitted
    Then the totals are
      | attempts started | 2 |
      | attempts counted | 0 |
      | completed        | 1 |
    And M1 reached received no sooner than 1900ms after released

    Examples:
      | dependency     | call                     |
      | partner        | POST /notifications      |
      | document-store | GET /documents/{message} |
