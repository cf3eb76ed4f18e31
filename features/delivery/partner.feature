Feature: Writes to the partner service

  The worker notifies the partner, an external service, once per document. A database rollback
  cannot undo that write. If the response is lost, the worker never repeats the write automatically,
  even if the partner supports idempotency keys.

  Scenario: the worker sends the job ID as the idempotency key
    Given the message M1
    And the idempotency header is Idempotency-Key
    When M1 is submitted
    Then the totals are
      | completed         | 1 |
      | external requests | 1 |
    And partner-sent of M1 captured the job ID as key

  Scenario Outline: sending an idempotency key does not permit a retry
    Given the message M1
    And the idempotency header is <header>
    And the worker loses the reply at partner-sent of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started              | 1 |
      | completed                     | 0 |
      | quarantined (outcome unknown) | 1 |
      | left in queue                 | 0 |
      | external requests             | 1 |
    And the client label of M1 is "outcome unknown"

    Examples:
      | header          |
      | Idempotency-Key |
      | X-Job           |

  Scenario: a partner that supports idempotency keys applies a duplicate request once
    Given the message M1
    And the idempotency header is Idempotency-Key
    And the partner idempotency header is Idempotency-Key
    And the worker sends a duplicate request at partner-sending of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
      | external repeats  | 1 |
    And partner-sent of M1 captured the job ID as key

  Scenario: a lost response is not retried even if the partner supports idempotency keys
    Given the message M1
    And the idempotency header is Idempotency-Key
    And the partner idempotency header is Idempotency-Key
    And the worker loses the reply at partner-sent of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started              | 1 |
      | completed                     | 0 |
      | quarantined (outcome unknown) | 1 |
      | left in queue                 | 0 |
      | external requests             | 1 |
      | external repeats              | 0 |
    And M1 reached partner-sending once
    And the client label of M1 is "outcome unknown"

  Scenario: a response that arrives after the job deadline still completes the job
    Given the message M1
    And the job deadline is 2s
    And the worker is delayed by 2500ms at partner-sent of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | 1 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | quarantined       | 0 |
      | external requests | 1 |
    And M1 reached committed no sooner than 2400ms after intent-recorded

  Scenario: a confirmed write is not repeated by the next attempt
    Given the message M1
    And the worker is killed twice at finishing of M1
    When M1 is submitted
    Then the totals are
      | attempts started  | 3 |
      | completed         | 1 |
      | external requests | 1 |
    And M1 reached partner-sent once
