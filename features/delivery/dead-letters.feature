Feature: The dead-letter queue proves nothing

  The redrive policy counts receives, not failures. What became of a job stands in the database: the
  reconciler looks there before it calls anything failed, and only when nobody can commit any more.

  # One more than a receive brings.
  Scenario: finished work in the dead-letter queue (K16)
    Given the messages M1 to M11
    And the max receives is 4
    And the worker gets error InternalError at deleted of any message every time
    And the visibility timeout of each message expires at deleted every time
    When all messages are submitted
    Then the totals are
      | completed        | 11 |
      | dead letters     | 11 |
      | left in queue    | 0  |
      | attempts started | 11 |
    And M1 to M11 were received 4 times
    When all faults are cleared
    And the operator runs reconcile
    Then the command output contains '"failed": 0'
    And the totals are
      | attempts started | 11 |
      | completed        | 11 |
      | failed           | 0  |
      | dead letters     | 0  |
      | left in queue    | 0  |
      | outside requests | 11 |
    And the client state of M1 is "succeeded"

  Scenario: a job is pending until it is reconciled, and then the truth is told with its errors
    Given the messages M1 and M2
    And M1 is malformed
    And the max receives is 2
    When all messages are submitted
    Then the totals are
      | attempts started | 3 |
      | completed        | 1 |
      | failed           | 0 |
      | dead letters     | 1 |
      | left in queue    | 0 |
    And the client state of M1 is "pending"
    When the operator runs reconcile
    Then the totals are
      | attempts started | 3 |
      | completed        | 1 |
      | failed           | 1 |
      | dead letters     | 0 |
    And the client state of M1 is "failed"
    And the client state of M2 is "succeeded"
    And M1 finished as failed
    And the given-up attempts of M1 is 2
    And the given-up receives of M1 is 2
    And the preflight warned "maxReceiveCount is 2"
    And the worker logged "maxReceiveCount is 2"
    When a duplicate of M1 is put on the queue jobs
    Then M1 has 2 attempts started
    And M1 reached deleted 1 time

  Scenario: a message that was never attempted is told apart
    Given the message M1
    And the max receives is 2
    And the worker loses the reply at received of M1 every time
    When M1 is submitted
    Then the totals are
      | attempts started | 0 |
      | dead letters     | 1 |
    When the operator runs reconcile
    Then the totals are
      | attempts started | 0 |
      | failed           | 1 |
      | dead letters     | 0 |
    And the client error of M1 is "never attempted"

  Scenario: the reconciler runs as a process
    Given the message M1
    And M1 is malformed
    And the max receives is 2
    When M1 is submitted
    Then the totals are
      | dead letters | 1 |
      | failed       | 0 |
    When the reconciler is started
    Then the totals are
      | failed       | 1 |
      | dead letters | 0 |
    When the reconciler is stopped
    Then the reconciler exited with code 0

  Scenario Outline: the reconciler dies at <stage>
    Given the message M1
    And M1 is malformed
    And the max receives is 2
    And the reconciler is killed at <stage> of M1 once
    When M1 is submitted
    Then the totals are
      | dead letters | 1 |
    When the reconciler is started
    Then the totals are
      | failed       | 1 |
      | dead letters | 0 |
      | completed    | 0 |
    And M1 reached given-up 1 time
    And M1 reached received-dead <receives> times
    And the reconciler was killed 1 time

    Examples:
      | stage      | receives |
      | found-dead | 2        |
      | given-up   | 2        |
      | reconciled | 1        |

  Scenario: while an attempt can still commit, the reconciler waits
    Given the message M1
    And 2 instances of the worker run
    And the max receives is 1
    And the reconcile again is 2s
    And the worker is held at processing of M1 once
    When M1 is submitted
    And M1 has reached processing
    And the visibility timeout of M1 expires
    And the reconciler is started
    Then M1 reaches received-dead 2 times within 10s
    And M1 has not reached given-up yet
    And the client state of M1 is still "pending"
    When the held worker resumes
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | failed           | 0 |
      | dead letters     | 0 |
      | left in queue    | 0 |
      | outside requests | 1 |
    And the client state of M1 is "succeeded"
    And M1 reached received-dead no sooner than 1900ms after received-dead

  # Stopping the reconciler only widens the race: its end is the same.
  @always
  Scenario: the owner wakes while the reconciler calls the job failed (K11)
    Given the message M1
    And 2 instances of the worker run
    And the max receives is 1
    And the lease is 1s
    And the worker gets SIGSTOP at read of M1 once
    And the reconciler gets SIGSTOP at found-dead of M1 once
    When M1 is submitted
    And M1 has reached read
    And the visibility timeout of M1 expires
    And the reconciler is started
    And M1 has reached found-dead
    And the worker resumes
    And the reconciler resumes
    Then the totals are
      | completed        | 0 |
      | failed           | 1 |
      | dead letters     | 0 |
      | left in queue    | 0 |
      | outside requests | 0 |
    And the client state of M1 is "failed"

  # Stopping the reconciler only widens the race: its end is the same.
  @always
  Scenario: the owner is about to commit while the reconciler calls the job failed (K11)
    Given the message M1
    And 2 instances of the worker run
    And the max receives is 1
    And the lease is 1s
    And the worker gets SIGSTOP at outside-answered of M1 once
    And the reconciler gets SIGSTOP at found-dead of M1 once
    When M1 is submitted
    And M1 has reached outside-answered
    And the visibility timeout of M1 expires
    And the reconciler is started
    And M1 has reached found-dead
    And the worker resumes
    And M1 has reached finishing
    And the reconciler resumes
    Then the totals are
      | completed        | 0 |
      | failed           | 1 |
      | dead letters     | 0 |
      | outside requests | 1 |
    And M1 never reached committed
    And M1 finished as failed

  # A result stands, whether its message became a dead letter meanwhile or not.
  @always
  Scenario: the owner commits before the reconciler looks (K11)
    Given the message M1
    And 2 instances of the worker run
    And the max receives is 1
    And the lease is 1s
    And the worker gets SIGSTOP at outside-answered of M1 once
    When M1 is submitted
    And M1 has reached outside-answered
    And the visibility timeout of M1 expires
    And the worker resumes
    And M1 has reached committed
    And the reconciler is started
    Then the totals are
      | completed        | 1 |
      | failed           | 0 |
      | dead letters     | 0 |
      | left in queue    | 0 |
      | outside requests | 1 |
    And M1 finished as completed

  Scenario: the reconciler was first; the owner wakes later (K11)
    Given the message M1
    And 2 instances of the worker run
    And the max receives is 1
    And the lease is 1s
    And the worker gets SIGSTOP at outside-answered of M1 once
    When M1 is submitted
    And M1 has reached outside-answered
    And the visibility timeout of M1 expires
    And the reconciler is started
    And M1 has reached reconciled
    Then the client state of M1 is still "failed"
    When the worker resumes
    Then the totals are
      | completed        | 0 |
      | failed           | 1 |
      | dead letters     | 0 |
      | outside requests | 1 |
    And M1 never reached committed

  # A worker that stood still for longer than it waits for its database asks again, and sends nothing.
  Scenario Outline: an intent without an answer is an unknown outcome, never a failure (K11)
    Given the message M1
    And 2 instances of the worker run
    And the max receives is 1
    And the lease is 1s
    And the database timeout is 30s
    And the worker gets SIGSTOP at <stage> of M1 once
    When M1 is submitted
    And M1 has reached <stage>
    And the visibility timeout of M1 expires
    And the reconciler is started
    And M1 has reached reconciled
    And the worker resumes
    Then the totals are
      | completed                     | 0          |
      | failed                        | 0          |
      | quarantined (outcome unknown) | 1          |
      | dead letters                  | 0          |
      | outside requests              | <requests> |
    And M1 finished as quarantined
    And the stored content of M1 equals the submitted content

    Examples:
      | stage            | requests |
      | outside-intended | 1        |
      | outside-sent     | 1        |
