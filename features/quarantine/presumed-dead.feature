Feature: Workers that are wrongly presumed dead

  A worker that is suspended or loses its connections can be presumed dead, and another worker takes
  over its job. When it returns, it repeats no work, and its presumed crash no longer counts.

  Scenario: resetting a worker's database connections does not count as a crash
    Given the messages M1 to M4
    And 2 instances of the worker run
    And the visibility timeout is 2
    And the database resets connections
      | of    | triggering process |
      | from  | processing of M1   |
      | until | 1 call             |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0 |
      | completed         | 4 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 4 |
    And the worker logged "reconnecting"

  # The delay only makes the race more likely.
  @always
  Scenario: a presumed crash does not count if the worker returns while it is being recorded
    Given the message M1
    And 2 instances of the worker run
    And the lease is 1s
    And the visibility timeout is 2
    And the worker gets SIGSTOP at processing of M1 once
    And the worker is delayed by 1s at attributing-crash of M1 once
    When M1 is submitted
    And M1 has reached attributing-crash
    And the worker resumes
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 1 |

  Scenario: a late response from the partner is stored as evidence
    Given the message M1
    And 2 instances of the worker run
    And the lease is 1s
    And the visibility timeout is 2
    And the worker gets SIGSTOP at partner-sent of M1 once
    When M1 is submitted
    And M1 has reached quarantined
    And the worker resumes
    Then the totals are
      | attempts started              | 1 |
      | completed                     | 0 |
      | quarantined (outcome unknown) | 1 |
      | quarantined                   | 1 |
      | left in queue                 | 0 |
      | external requests             | 1 |
    And the evidence of M1 is "late response (Performed): HTTP 202"

  Scenario: a worker that is superseded during processing sends no write
    Given the message M1
    And 2 instances of the worker run
    And the lease is 1s
    And the visibility timeout is 2
    And the worker gets SIGSTOP at processing of M1 once
    When M1 is submitted
    Then M1 reaches committed within 12s
    When the worker resumes
    Then the totals are
      | attempts started  | 2 |
      | completed         | 1 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 1 |
    And partner-sending was reached once
    And intent-recorded was reached once

  Scenario: a worker that is superseded after its write does not commit
    Given the message M1
    And 2 instances of the worker run
    And the lease is 1s
    And the visibility timeout is 2
    And the worker gets SIGSTOP at response-recorded of M1 once
    When M1 is submitted
    And M1 has reached committed
    And the worker resumes
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | quarantined       | 0 |
      | failed            | 0 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 reached partner-sending once
    And M1 reached intent-recorded once
    And M1 reached committed once

  Scenario: a presumed crash still counts once it has led to quarantine
    Given the message M1
    And 2 instances of the worker run
    And the attempt limit is 1
    And the lease is 600ms
    And the visibility timeout is 1
    And the worker gets SIGSTOP at processing of M1 once
    When M1 is submitted
    And M1 has reached quarantined
    And the worker resumes
    And the evidence of M1 becomes "the worker was presumed dead but is alive" within 10s
    Then the totals are
      | attempts started            | 1 |
      | attempts counted            | 1 |
      | completed                   | 0 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 0 |
    And the recorded failure count of M1 is 1

  Scenario: a job is not quarantined if its worker returns just in time
    Given the message M1
    And 2 instances of the worker run
    And the attempt limit is 1
    And the lease is 600ms
    And the visibility timeout is 2
    And the worker gets SIGSTOP at processing of M1 once
    And the worker is held at stepped-back of M1 once
    When M1 is submitted
    And M1 has reached stepped-back
    And the worker resumes
    And the failure count of M1 becomes "0"
    And the held worker resumes
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 1 |

  # Neither worker may be presumed dead, so the outage must have no visible effect.
  @always
  Scenario: no worker is presumed dead if both lose the database for longer than the lease
    Given the messages M1 and M2
    And 2 instances of the worker run
    And the lease is 2s
    And the visibility timeout is 5
    And the worker is held at processing of M1 and M2 once
    When all messages are submitted
    And M1 and M2 have reached processing
    And the database hangs
      | of    | worker-1 |
      | until | 2500ms   |
    And the database hangs
      | of    | worker-2 |
      | until | 3500ms   |
    And the held worker resumes
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 0 |
      | completed         | 2 |
      | external requests | 2 |
    And attributing-crash was reached 0 times

  Scenario: a superseded worker cannot record the intent to write
    Given the messages M1 and M2
    And 2 instances of the worker run
    And the lease is 600ms
    And the visibility timeout is 2
    And the worker gets SIGSTOP at processing of M1 the 1st time
    And the worker is held at processing of M1 the 2nd time
    When M1 is submitted
    And M1 has reached processing 2 times
    And the worker resumes
    And the failure count of M1 becomes "0"
    # The other worker is held, so M2 completes only after the superseded worker has left M1.
    And M2 is submitted
    And M2 has reached deleted
    And M1 has not reached intent-recorded yet
    And the held worker resumes
    Then the totals are
      | attempts started  | 3 |
      | attempts counted  | 0 |
      | completed         | 2 |
      | quarantined       | 0 |
      | external requests | 2 |
    And M1 reached intent-recorded once
    And M1 reached deleted once
