Feature: Manual queue operations and misbehaving processes

  Scenario: a duplicate of a finished message does not run the job again
    Given the messages M1 and M2
    When all messages are submitted
    And the system is idle
    And a duplicate of M1 is put on the queue jobs
    Then the totals are
      | attempts started  | 2 |
      | completed         | 2 |
      | left in queue     | 0 |
      | external requests | 2 |
    And M1 was sent twice
    And M1 was received at least twice

  Scenario: a redriven dead letter is processed like a new message
    Given the messages M1 and M2
    And the max receive count is 1
    And the worker loses the reply at received of M1 once
    When all messages are submitted
    Then the totals are
      | completed    | 1 |
      | dead letters | 1 |
    When the queue jobs-dead is redriven to its source
    Then the totals are
      | attempts started  | 2 |
      | completed         | 2 |
      | dead letters      | 0 |
      | left in queue     | 0 |
      | external requests | 2 |
    And M1 was sent twice

  Scenario: a duplicate of a running job is left in the queue and received again
    Given the message M1
    And 2 instances of the worker run
    And the visibility timeout is 2
    And the worker is held at processing of M1 once
    When M1 is submitted
    And M1 has reached processing
    And a duplicate of M1 is put on the queue jobs
    And M1 has reached stepped-back
    And the visibility timeout of queue message 2 of M1 expires
    And M1 has reached stepped-back 2 times
    And the held worker resumes
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |

  Scenario: a permanently suspended worker does not block any job
    Given the messages M1 and M2
    And 2 instances of the worker run
    And the lease is 1s
    And the visibility timeout is 2
    And the worker gets SIGSTOP at processing of M1 once
    When M1 is submitted
    And M1 has reached processing
    And the worker holding M1 is suspended permanently
    And M2 is submitted
    Then M1 and M2 reach committed within 12s
    And the totals are
      | attempts started  | 3 |
      | attempts counted  | 1 |
      | completed         | 2 |
      | left in queue     | 0 |
      | external requests | 2 |

  Scenario: a worker with its own retry backoff waits before it retries
    Given the message M1
    And M1 is malformed
    And the attempt limit is 2
    And the retry backoff of the worker-1 is 1s
    When M1 is submitted
    Then M1 reached received no sooner than 900ms after released
    And M1 reached received within 20s of released
    And M1 reached released 1 to 2 times

  Scenario: the retry backoff doubles after each failed attempt
    Given the message M1
    And M1 is malformed
    And the attempt limit is 3
    And the retry backoff is 1s
    When M1 is submitted
    Then M1 reached quarantined no sooner than 1900ms after released

  Scenario: a reconciler that crashes at startup does not affect jobs
    Given the message M1
    And the variable LEASE of the reconciler is "never"
    And the reconciler is expected to crash
    When the reconciler is started
    And M1 is submitted
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
    And the reconciler crashed at least 5 times
