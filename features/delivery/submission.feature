Feature: The gap before the queue

  The API records a pending job and "enqueue this job" in one transaction, and names the job only
  once it is durable. A client whose answer was lost asks again under the same key.

  # The delay only widens the race.
  @always
  Scenario: twenty posts at once with one key make one job (K10 a)
    Given the message M1
    And the api is delayed by 300 ms at recording of M1 once
    When the client submits M1 20 times at once
    Then every response has the same job ID
    And no response was a server error
    And the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
    And M1 was sent 1 time
    And M1 reached submitted 1 time

  Scenario: the API dies after its commit and before its reply (K10 b)
    Given the message M1
    And the api is killed at submitted of M1 once
    When the client submits M1 and gets no response
    And the client submits M1 again
    Then the outbox rows of M1 is still "1"
    And the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
    And M1 reached submitted 1 time
    And M1 was sent 1 time
    And the response has the job ID of M1

  Scenario: the API dies before its commit (K10 c)
    Given the message M1
    And the api is killed at recording of M1 once
    When the client submits M1 and gets no response
    Then M1 never reached submitted
    When the client submits M1 again
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | outside requests | 1 |
    And M1 reached submitted 1 time

  Scenario: other content under the same key is refused (K10 d)
    Given the messages M1 and M2
    When M1 is submitted
    And the client submits M2 with the idempotency key of M1
    Then the response status is 422
    And the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | outside requests | 1 |
    And M2 never reached submitted
    And M1 finished as completed

  Scenario: the same content in another order is the same request (K10 e)
    Given the message M1
    When M1 is submitted
    And the client submits M1 with its JSON fields reordered
    Then the response status is 202
    And the response has the job ID of M1
    And the totals are
      | attempts started | 1 |
      | completed        | 1 |

  Scenario: a job whose client never learned of it is done all the same
    Given the message M1
    And the client loses the reply when it submits M1 once
    When the client submits M1 and gets no response
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
    When the client submits M1 again
    Then the response has the job ID of M1
    And M1 reached submitted 1 time

  Scenario: a client that gave up finds its job by asking again
    Given the message M1
    And the client gives up after 1s
    And the api is delayed by 2s at submitted of M1 once
    When the client submits M1 and gets no response
    And the client submits M1 until it gets a job ID
    Then the response has the job ID of M1
    And the totals are
      | attempts started | 1 |
      | completed        | 1 |
    And M1 reached submitted 1 time

  # Nothing is to show of the repetition.
  @always
  Scenario: a submission that the network repeats makes one job
    Given the message M1
    And the client sends a duplicate request when it submits M1 once
    When M1 is submitted
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | outside requests | 1 |
    And M1 reached submitted 1 time

  Scenario: a request that never arrives makes no job
    Given the message M1
    And the client loses its request when it submits M1 once
    When the client submits M1 and gets no response
    Then the totals are
      | attempts started | 0 |
      | completed        | 0 |
    When the client submits M1 again
    Then the totals are
      | completed | 1 |

  Scenario: a transaction that the database refuses promises nothing
    Given the message M1
    And the api gets error 40001 at submitted of M1 once
    When the client submits M1 with the idempotency key of M1
    Then the response status is 503
    And M1 never reached submitted
    When M1 is submitted
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
