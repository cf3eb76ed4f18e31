Feature: Graceful shutdown

  Every deployment stops workers. After SIGTERM, a worker receives no more messages. It finishes the
  ones in flight within the grace period or releases them. A shutdown never counts as a failure.

  Scenario: deployments do not count toward the attempt limit
    Given the message M1
    And the worker gets SIGTERM at processing of M1 the first 4 times
    And the worker is held at processing of M1 the first 4 times
    And the worker is killed at stop-requested of any message the first 4 times
    When M1 is submitted
    Then the totals are
      | attempts started  | 5 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | dead letters      | 0 |
      | external requests | 1 |
    And M1 was received 5 times
    And the preflight had no warnings

  Scenario: deployments dead-letter a message if maxReceiveCount is too low
    Given the message M1
    And the max receive count is 3
    And the worker gets SIGTERM at processing of M1 the first 3 times
    And the worker is held at processing of M1 the first 3 times
    And the worker is killed at stop-requested of any message the first 3 times
    When M1 is submitted
    Then the totals are
      | attempts started | 3 |
      | attempts counted | 0 |
      | completed        | 0 |
      | dead letters     | 1 |
      | left in queue    | 0 |
    And the client state of M1 is "pending"
    And the preflight warned "maxReceiveCount is 3 on jobs"
    And the worker logged "maxReceiveCount is 3"

  Scenario: a maxReceiveCount that is just high enough causes no warning
    Given the message M1
    And the max receive count is 5
    And the extra receive allowance is 1
    When M1 is submitted
    Then the totals are
      | completed | 1 |
    And the preflight had no warnings

  Scenario: a maxReceiveCount that is one too low causes a warning
    Given the message M1
    And the max receive count is 4
    And the extra receive allowance is 1
    When M1 is submitted
    Then the totals are
      | completed | 1 |
    And the preflight warned "maxReceiveCount is 4 on jobs"
    And the worker logged "maxReceiveCount is 4"

  Scenario: a job in flight at SIGTERM finishes within the grace period
    Given the messages M1 and M2
    And the worker gets SIGTERM at started of M1 once
    And M1 waits at started until M1 has reached stop-requested
    And the worker is delayed by 500ms at read of M1 once
    And the worker is delayed by 500ms at partner-sending of M1 once
    When all messages are submitted
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 0 |
      | completed         | 2 |
      | left in queue     | 0 |
      | external requests | 2 |
    And M1 was received once
    And the worker stopped polling after SIGTERM
    And the worker exited with code 0
    And the worker was started twice

  Scenario: a job that outlasts the grace period is released
    Given the message M1
    And the grace period is 1s
    And the job deadline is 5s
    And the worker gets SIGTERM at processing of M1 once
    And the worker is held at processing of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received twice
    And M1 reached released once
    And the worker stopped polling after SIGTERM
    And the worker exited with code 0
    And no receipt handle was used after a delete or release

  Scenario Outline: an idle <process> exits cleanly when stopped
    Given the message M1
    When M1 is submitted
    Then the totals are
      | completed | 1 |
    When the <process> is stopped
    Then the <process> exited with code 0

    Examples:
      | process   |
      | publisher |
      | api       |

  Scenario: an idle worker stops polling and exits cleanly when stopped
    Given the message M1
    When M1 is submitted
    Then the totals are
      | completed | 1 |
    When the worker is stopped
    Then the worker exited with code 0
    And the worker stopped polling after SIGTERM
