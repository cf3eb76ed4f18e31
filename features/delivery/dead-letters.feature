Feature: Reconciling dead letters

  The redrive policy counts receives, not failures, so a dead letter does not mean that its job
  failed. The reconciler checks the database, and fails a job only if no worker can still commit it.

  # The reconciler gets at most 10 messages per receive, so 11 need a second one.
  Scenario: completed jobs in the dead-letter queue stay completed
    Given the messages M1 to M11
    And the max receive count is 4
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
      | attempts started  | 11 |
      | completed         | 11 |
      | failed            | 0  |
      | dead letters      | 0  |
      | left in queue     | 0  |
      | external requests | 11 |
    And the client state of M1 is "succeeded"

  Scenario: a dead-lettered job stays pending until the reconciler fails it
    Given the messages M1 and M2
    And M1 is malformed
    And the max receive count is 2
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
    And the reconciled attempt count of M1 is 2
    And the reconciled receive count of M1 is 2
    And the preflight warned "maxReceiveCount is 2"
    And the worker logged "maxReceiveCount is 2"
    When a duplicate of M1 is put on the queue jobs
    Then M1 has 2 attempts started
    And M1 reached deleted once

  Scenario: a job that was never attempted says so in its error
    Given the message M1
    And the max receive count is 2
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

  Scenario: the reconciler can run as a long-lived process
    Given the message M1
    And M1 is malformed
    And the max receive count is 2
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

  Scenario Outline: a job fails once after the reconciler is killed at <stage>
    Given the message M1
    And M1 is malformed
    And the max receive count is 2
    And the reconciler is killed at <stage> of M1 once
    When M1 is submitted
    Then the totals are
      | dead letters | 1 |
    When the reconciler is started
    Then the totals are
      | failed       | 1 |
      | dead letters | 0 |
      | completed    | 0 |
    And M1 reached failure-recorded once
    And M1 reached dead-letter-received <receives> times
    And the reconciler was killed once

    Examples:
      | stage             | receives |
      | recording-failure | 2        |
      | failure-recorded  | 2        |
      | reconciled        | 1        |

  Scenario: the reconciler waits while an attempt can still commit
    Given the message M1
    And 2 instances of the worker run
    And the max receive count is 1
    And the reconcile interval is 2s
    And the worker is held at processing of M1 once
    When M1 is submitted
    And M1 has reached processing
    And the visibility timeout of M1 expires
    And the reconciler is started
    Then M1 reaches dead-letter-received 2 times within 10s
    And M1 has not reached failure-recorded yet
    And the client state of M1 is still "pending"
    When the held worker resumes
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | failed            | 0 |
      | dead letters      | 0 |
      | left in queue     | 0 |
      | external requests | 1 |
    And the client state of M1 is "succeeded"
    And M1 reached dead-letter-received no sooner than 1900ms after dead-letter-received

  # Suspending the reconciler only makes the race more likely. The outcome is the same.
  @always
  Scenario: a worker that resumes while its job is being failed sends no write
    Given the message M1
    And 2 instances of the worker run
    And the max receive count is 1
    And the lease is 1s
    And the worker gets SIGSTOP at read of M1 once
    And the reconciler gets SIGSTOP at recording-failure of M1 once
    When M1 is submitted
    And M1 has reached read
    And the visibility timeout of M1 expires
    And the reconciler is started
    And M1 has reached recording-failure
    And the worker resumes
    And the reconciler resumes
    Then the totals are
      | completed         | 0 |
      | failed            | 1 |
      | dead letters      | 0 |
      | left in queue     | 0 |
      | external requests | 0 |
    And the client state of M1 is "failed"

  # Suspending the reconciler only makes the race more likely. The outcome is the same.
  @always
  Scenario: a worker cannot commit while its job is being failed
    Given the message M1
    And 2 instances of the worker run
    And the max receive count is 1
    And the lease is 1s
    And the worker gets SIGSTOP at response-recorded of M1 once
    And the reconciler gets SIGSTOP at recording-failure of M1 once
    When M1 is submitted
    And M1 has reached response-recorded
    And the visibility timeout of M1 expires
    And the reconciler is started
    And M1 has reached recording-failure
    And the worker resumes
    And M1 has reached finishing
    And the reconciler resumes
    Then the totals are
      | completed         | 0 |
      | failed            | 1 |
      | dead letters      | 0 |
      | external requests | 1 |
    And M1 never reached committed
    And M1 finished as failed

  # The result is kept whether or not the message reaches the dead-letter queue.
  @always
  Scenario: a job stays completed if the worker commits before the reconciler runs
    Given the message M1
    And 2 instances of the worker run
    And the max receive count is 1
    And the lease is 1s
    And the worker gets SIGSTOP at response-recorded of M1 once
    When M1 is submitted
    And M1 has reached response-recorded
    And the visibility timeout of M1 expires
    And the worker resumes
    And M1 has reached committed
    And the reconciler is started
    Then the totals are
      | completed         | 1 |
      | failed            | 0 |
      | dead letters      | 0 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 finished as completed

  Scenario: a job stays failed if the worker resumes after the reconciler ran
    Given the message M1
    And 2 instances of the worker run
    And the max receive count is 1
    And the lease is 1s
    And the worker gets SIGSTOP at response-recorded of M1 once
    When M1 is submitted
    And M1 has reached response-recorded
    And the visibility timeout of M1 expires
    And the reconciler is started
    And M1 has reached reconciled
    Then the client state of M1 is still "failed"
    When the worker resumes
    Then the totals are
      | completed         | 0 |
      | failed            | 1 |
      | dead letters      | 0 |
      | external requests | 1 |
    And M1 never reached committed

  # A worker that is suspended for longer than its database timeout repeats the query and sends no
  # write. The long timeout prevents that.
  Scenario Outline: a write with no recorded response is quarantined, not failed
    Given the message M1
    And 2 instances of the worker run
    And the max receive count is 1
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
      | external requests             | <requests> |
    And M1 finished as quarantined
    And the stored content of M1 equals the submitted content

    Examples:
      | stage           | requests |
      | intent-recorded | 1        |
      | partner-sent    | 1        |
