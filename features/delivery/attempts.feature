Feature: Retrying failed attempts

  A worker can crash at any point, a message can arrive twice, and a document can be malformed or
  temporarily unavailable. A result is committed at most once, and its message is deleted only after
  the commit.

  Scenario: a crash after recording an attempt leads to a second attempt
    Given the message M1
    And 2 instances of the worker run
    # A worker that missed the crash would leave the message, and get it a third time after this.
    And the visibility timeout is 10
    And the worker is killed at attempt-recorded of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | 2 |
      | completed         | 1 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received twice

  Scenario Outline: a job completes once after its worker is killed at <stage>
    Given the message M1
    And the worker is killed at <stage> of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | <started> |
      | completed         | 1         |
      | quarantined       | 0         |
      | left in queue     | 0         |
      | external requests | 1         |
    And M1 finished as completed
    And M1 reached committed once
    And M1 was received <receives> times
    And the worker was killed once

    Examples:
      | stage             | started | receives |
      | received          | 1       | 2        |
      | attempt-recorded  | 2       | 2        |
      | started           | 2       | 2        |
      | read              | 2       | 2        |
      | processing        | 2       | 2        |
      | response-recorded | 2       | 2        |
      | finishing         | 2       | 2        |
      | committing        | 2       | 2        |
      | committed         | 1       | 2        |
      | deleted           | 1       | 1        |

  Scenario: the client sees the result before the message is deleted
    Given the message M1
    And the worker is held at committed of M1 once
    When M1 is submitted
    And M1 has reached committed
    Then the client state of M1 is still "succeeded"
    And M1 has not reached deleted yet
    When the worker is killed
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received twice
    And M1 reached stepped-back once

  Scenario: the client does not see a result before it is committed
    Given the message M1
    And the worker is held at committing of M1 once
    When M1 is submitted
    And M1 has reached committing
    Then the client state of M1 is still "pending"
    When the held worker resumes
    Then the totals are
      | attempts started | 1 |
      | attempts counted | 0 |
      | completed        | 1 |
    And the client state of M1 is "succeeded"

  Scenario: a lost COMMIT or a lost reply to it still yields one result
    Given the messages M1 and M2
    And the visibility timeout is 2
    And the worker loses the reply at committed of M1 once
    And the worker loses its request at committed of M2 once
    When all messages are submitted
    Then the totals are
      | attempts started  | 2 |
      | completed         | 2 |
      | left in queue     | 0 |
      | external requests | 2 |
    And M1 and M2 reached committed once
    And M1 and M2 were received once
    And M1 reached committing once
    And M2 reached committing twice
    And the worker was started once

  Scenario: a message that is delivered twice is processed once
    Given the message M1
    And 2 instances of the worker run
    And the visibility timeout of M1 expires at processing once
    And the worker is held at processing of M1 until M1 has reached stepped-back
    When M1 is submitted
    And M1 has reached deleted
    And the visibility timeout of M1 expires
    Then the totals are
      | attempts started  | 1 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 reached committed once
    And M1 was received 3 times

  Scenario: a duplicate of a finished job is deleted without an attempt
    Given the messages M1 to M5
    And the publisher sends a duplicate request at accepted of each message once
    When all messages are submitted
    Then the totals are
      | attempts started  | 5 |
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |
      | dead letters      | 0 |
    And M1 to M5 were sent twice
    And M1 to M5 were received twice

  Scenario: only one of two racing workers commits
    Given the message M1
    And 2 instances of the worker run
    And the lease is 1s
    And the visibility timeout is 1
    And the worker gets SIGSTOP at response-recorded of M1 once
    When M1 is submitted
    And M1 has reached committed
    And the worker resumes
    Then the totals are
      | attempts started  | 2 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 reached committed once

  Scenario: a temporary read error is retried, and a malformed document is quarantined
    Given the messages M1 and M2
    And M2 is malformed
    And the worker gets error 503 at read of M1 once
    When all messages are submitted
    Then the totals are
      | attempts started            | 5 |
      | completed                   | 1 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 1 |
    And M1 has 2 attempts started
    And M2 has 3 attempts started
    And M2 was received 4 times
    And M1 finished as completed
    And M2 finished as quarantined

  Scenario: crashes and errors count toward the same attempt limit
    Given the message M1
    And M1 is malformed
    And the worker is killed at started of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And M1 was received 4 times
    And the first attempt state of M1 is "died"
    And the client label of M1 is "attempt limit"

  Scenario: a failed delete is retried on the next receive
    Given the message M1
    And the worker gets error InternalError at deleted of M1 the first 3 times
    And the visibility timeout of M1 expires at deleted the first 3 times
    When M1 is submitted
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received 4 times

  Scenario: a lost reply to a receive does not use up an attempt
    Given the message M1
    And the worker loses the reply at received of M1 the first 2 times
    When M1 is submitted
    Then the totals are
      | attempts started | 1 |
      | attempts counted | 0 |
      | completed        | 1 |
      | left in queue    | 0 |
    And M1 was received 3 times

  Scenario: the visibility timeout is extended only while the job runs
    Given the message M1
    And the visibility timeout is 3
    And the worker is held at processing of M1 once
    When M1 is submitted
    And the visibility timeout of M1 has been extended 2 times
    And the held worker resumes
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
    And M1 was received once
    And no receipt handle was used after a delete or release

  Scenario: an attempt that exceeds its deadline is retried
    Given the message M1
    And the job deadline is 2s
    And the worker is held at processing of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And no receipt handle was used after a delete or release

  Scenario: a job that always exceeds its deadline is quarantined as timed out
    Given the message M1
    And the job deadline is 1s
    And the attempt limit is 2
    And the worker is held at processing of M1 every time
    When M1 is submitted
    Then M1 reaches quarantined within 12s
    And the totals are
      | attempts started        | 2 |
      | completed               | 0 |
      | quarantined (timed out) | 1 |
      | left in queue           | 0 |
      | external requests       | 0 |
    And the client label of M1 is "timed out"
    And the stored content of M1 equals the submitted content
    And the last stage of M1 is "processing"

  # The lost replies must have no visible effect.
  @always
  Scenario: a database write is applied once even if its reply is lost
    Given the messages M1 to M5
    And M5 is malformed
    And the attempt limit is 1
    And the worker loses the reply at attempt-recorded of M1 once
    And the worker loses the reply at started of M2 once
    And the worker loses the reply at intent-recorded of M3 once
    And the worker loses the reply at response-recorded of M4 once
    And the worker loses the reply at quarantined of M5 once
    When all messages are submitted
    Then M1 to M5 reach deleted within 12s
    And the totals are
      | attempts started            | 5 |
      | attempts counted            | 1 |
      | completed                   | 4 |
      | quarantined (attempt limit) | 1 |
      | external requests           | 4 |
    And M1 to M4 were received once
    And the quarantine record count of M5 is 1
    And the worker was started once
