Feature: Submitting jobs

  The API writes a job and its outbox row in one transaction, and returns the job ID only after the
  commit. A client that gets no response retries with the same idempotency key.

  # The delay only makes the race more likely.
  @always
  Scenario: twenty concurrent requests with one key create one job
    Given the message M1
    And the API is delayed by 300 ms at submitting of M1 once
    When the client submits M1 20 times at once
    Then every response has the same job ID
    And no response was a server error
    And the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was sent once
    And M1 reached submitted once

  Scenario: a retry finds the job if the API is killed after its commit
    Given the message M1
    And the API is killed at submitted of M1 once
    When the client submits M1 and gets no response
    And the client submits M1 again
    Then the outbox row count of M1 is still "1"
    And the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 reached submitted once
    And M1 was sent once
    And the response has the job ID of M1

  Scenario: a retry creates the job if the API is killed before its commit
    Given the message M1
    And the API is killed at submitting of M1 once
    When the client submits M1 and gets no response
    Then M1 never reached submitted
    When the client submits M1 again
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | external requests | 1 |
    And M1 reached submitted once

  Scenario: a reused key with different content is rejected
    Given the messages M1 and M2
    When M1 is submitted
    And the client submits M2 with the idempotency key of M1
    Then the response status is 422
    And the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | external requests | 1 |
    And M2 never reached submitted
    And M1 finished as completed

  Scenario: a request with reordered JSON fields gets the same job
    Given the message M1
    When M1 is submitted
    And the client submits M1 with its JSON fields reordered
    Then the response status is 202
    And the response has the job ID of M1
    And the totals are
      | attempts started | 1 |
      | completed        | 1 |

  Scenario: a job completes even if the client never gets its ID
    Given the message M1
    And the client loses the reply when it submits M1 once
    When the client submits M1 and gets no response
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    When the client submits M1 again
    Then the response has the job ID of M1
    And M1 reached submitted once

  Scenario: a client that timed out finds its job by retrying
    Given the message M1
    And the client gives up after 1s
    And the API is delayed by 2s at submitted of M1 once
    When the client submits M1 and gets no response
    And the client submits M1 until it gets a job ID
    Then the response has the job ID of M1
    And the totals are
      | attempts started | 1 |
      | completed        | 1 |
    And M1 reached submitted once

  # The duplicate must have no visible effect.
  @always
  Scenario: a duplicated request creates one job
    Given the message M1
    And the client sends a duplicate request when it submits M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | external requests | 1 |
    And M1 reached submitted once

  Scenario: a lost request creates no job
    Given the message M1
    And the client loses its request when it submits M1 once
    When the client submits M1 and gets no response
    Then the totals are
      | attempts started | 0 |
      | completed        | 0 |
    When the client submits M1 again
    Then the totals are
      | completed | 1 |

  Scenario: a failed transaction returns 503 and creates no job
    Given the message M1
    And the API gets error 40001 at submitted of M1 once
    When the client submits M1 with the idempotency key of M1
    Then the response status is 503
    And M1 never reached submitted
    When M1 is submitted
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
