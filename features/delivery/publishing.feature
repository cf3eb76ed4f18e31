Feature: Publishing from the outbox

  The publisher marks a row as delivered only after the queue has accepted it. If the publisher
  crashes in between, it sends the row again. This is harmless, because workers detect duplicates.

  Scenario: each job completes once if the publisher is killed before marking its row
    Given the messages M1 to M10
    And the publisher is killed at accepted of each message once
    When all messages are submitted
    Then the totals are
      | attempts started  | 10 |
      | completed         | 10 |
      | left in queue     | 0  |
      | dead letters      | 0  |
      | external requests | 10 |
    And M1 to M10 were sent twice
    And M1 to M10 finished as completed
    And M1 to M10 did not reach accepted after marked
    And the publisher was killed 10 times

  Scenario: each job completes once if the publisher is killed at ten random stages
    Given the messages M1 to M100
    And the concurrency is 5
    And the publisher is killed at 10 of its first 200 stages
    When all messages are submitted
    Then the totals are
      | attempts started  | 100 |
      | completed         | 100 |
      | left in queue     | 0   |
      | dead letters      | 0   |
      | external requests | 100 |
    And accepted was reached 100 to 110 times
    And M1 to M100 did not reach accepted after marked
    And the publisher was killed 10 times

  Scenario: a marked row is not sent again
    Given the message M1
    When M1 is submitted
    Then M1 was sent once
    And M1 did not reach accepted after marked

  @always
  Scenario: the publisher marks its sent rows before it shuts down
    Given the message M1
    When M1 is submitted
    And M1 has reached accepted
    And the publisher is stopped
    Then the unsent row count of M1 is still "0"
    And M1 reached marked once

  Scenario: the publisher sends the backlog after downtime
    Given the messages M1 to M3
    And the system is running
    When the publisher is stopped
    And all messages are submitted
    Then the unsent row count of M1 is still "3"
    And the client state of M1 is still "pending"
    When the operator runs outbox
    Then the command output contains '"unsent": 3'
    And the command output contains "oldest_unsent_seconds"
    When the publisher is started
    Then the unsent row count of M1 becomes "0" within 8s
    And the totals are
      | completed     | 3 |
      | left in queue | 0 |

  Scenario: two publishers share the outbox and send each row once
    Given the messages M1 to M20
    And 2 instances of the publisher run
    When all messages are submitted
    Then the totals are
      | attempts started  | 20 |
      | completed         | 20 |
      | external requests | 20 |
    And M1 to M20 were sent once

  # The healthy publisher can win the race for every row, so it is suspended for the first one.
  Scenario: all jobs complete if one of two publishers keeps crashing
    Given the messages M1 to M10
    And 2 instances of the publisher run
    And the publisher-1 is killed at accepted of any message every time
    When the publisher-2 is suspended
    And M1 is submitted
    And M1 has reached accepted
    And the publisher-2 resumes
    And M2 to M10 are submitted
    Then the totals are
      | completed         | 10 |
      | left in queue     | 0  |
      | external requests | 10 |
    And accepted was reached at least 11 times

  Scenario: only the rejected entry of a batch is sent again
    Given the messages M1 to M5
    And the publish batch size is 5
    And the system is running
    When the publisher is stopped
    And all messages are submitted
    And the publisher has its batch entry rejected with InternalError at accepted of M3 the first 2 times
    And the publisher is started
    Then the totals are
      | attempts started | 5 |
      | completed        | 5 |
      | left in queue    | 0 |
    And M1 to M5 were sent once
    And M1 to M5 reached marked once
    And M3 reached sending 3 times

  Scenario: a batch is sent again if its reply is lost
    Given the messages M1 to M5
    And the publish batch size is 5
    And the system is running
    When the publisher is stopped
    And all messages are submitted
    And the publisher loses the reply at accepted of any message once
    And the publisher is started
    Then the totals are
      | attempts started  | 5 |
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |
    And M1 to M5 were sent twice

  Scenario: a transient send error is retried until it clears
    Given the messages M1 and M2
    And the publish backoff is 1ms
    And the publisher gets error InternalError at accepted of M1 the first 10 times
    And the publisher loses its request at accepted of M2 the first 2 times
    When all messages are submitted
    Then the totals are
      | completed     | 2 |
      | unsendable    | 0 |
      | left in queue | 0 |
    And M1 and M2 were sent once
    And M1 reached sending 11 times
    And M2 reached sending 3 times

  Scenario: a duplicated send completes the job once
    Given the message M1
    And the publisher sends a duplicate request at accepted of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was sent twice

  Scenario: a permanently rejected row becomes unsendable and does not block other rows
    Given the messages M1 to M3
    And the publisher gets error InvalidMessageContents at accepted of M2 every time
    When all messages are submitted
    Then M1 and M3 reach marked within 10s
    And the unsendable row count of M2 becomes "1" within 10s
    And the totals are
      | completed         | 2 |
      | unsendable        | 1 |
      | left in queue     | 0 |
      | external requests | 2 |
    And M1 and M3 finished as completed
    And M2 was sent 0 times
    And M2 reached sending 3 times
    And the client state of M2 is "pending"
    And the unsendable row count of M2 is 1
    And the unsent row count of M2 is 0
    When the operator runs outbox
    Then the command output contains '"unsendable": 1'
    And the command output contains '"oldest_unsent_seconds": null'

  Scenario: a transient error does not reset the count of rejections
    Given the message M1
    And the publisher gets error InvalidMessageContents at accepted of M1 the first 2 times
    And the publisher gets error InternalFailure at accepted of M1 the 3rd time
    And the publisher gets error InvalidParameterValue at accepted of M1 the 4th time
    When M1 is submitted
    Then the unsendable row count of M1 becomes "1" within 10s
    And the totals are
      | completed     | 0 |
      | unsendable    | 1 |
      | left in queue | 0 |
    And M1 was sent 0 times
    And M1 reached sending 4 times

  Scenario: transient errors do not count as rejections
    Given the message M1
    And the publisher gets error InternalFailure at accepted of M1 the first 3 times
    And the publisher gets error InvalidMessageContents at accepted of M1 the 4th time
    When M1 is submitted
    Then the totals are
      | completed     | 1 |
      | unsendable    | 0 |
      | left in queue | 0 |
    And M1 was sent once
    And M1 reached sending 5 times

  # The lost reply for M2 must have no visible effect.
  @always
  Scenario: a row is sent again only if the update that marks it is lost
    Given the messages M1 and M2
    And the publisher loses its request at marked of M1 once
    And the publisher loses the reply at marked of M2 once
    When all messages are submitted
    Then the totals are
      | attempts started | 2 |
      | completed        | 2 |
      | left in queue    | 0 |
    And M1 was sent twice
    And M2 was sent once

  Scenario: the publisher backs off while the queue returns errors
    Given the message M1
    And the publish backoff is 200ms
    And the queue responds with "InternalFailure"
      | only  | SendMessage |
      | until | 1500ms      |
    When M1 is submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |
    And the send backoff check of M1 is "true"

  Scenario: a temporarily failing row does not block other rows
    Given the messages M1 to M3
    And the queue responds with "InternalFailure"
      | only  | SendMessage  |
      | for   | M1           |
      | until | marked of M3 |
    When all messages are submitted
    Then M3 reaches marked within 10s
    And the totals are
      | completed     | 3 |
      | left in queue | 0 |
    And M1 reached sending at least twice

  Scenario: the outbox reports lag while its oldest row is overdue
    Given the messages M1 and M2
    And the outbox lag limit is 500ms
    And the system is running
    When the publisher is stopped
    And M1 is submitted
    And the outbox lag flag of M1 becomes "true"
    And M2 is submitted
    Then the outbox lag flag of M1 is still "true"
    And the unsent row count of M1 is still "2"
    When the publisher is started
    Then the totals are
      | completed | 2 |
    And the outbox lag flag of M1 is "false"
    And the unsendable row count of M1 is 0

  Scenario: the outbox reports no lag before the limit is reached
    Given the message M1
    And the outbox lag limit is 6s
    And the system is running
    When the publisher is stopped
    And M1 is submitted
    And the row age check of M1 becomes "true" within 20s
    Then the outbox lag flag of M1 is still "false"
    And the outbox lag flag of M1 becomes "true" within 20s
    When the publisher is started
    Then the totals are
      | completed | 1 |

  Scenario: a row that is committed out of order is still sent
    Given the messages M1 and M2
    And the client gives up after 1s
    And the API is delayed by 2s at submitting of M1 once
    When the client submits M1 and gets no response
    And M2 is submitted
    And the client submits M1 until it gets a job ID
    Then M1 and M2 reach marked within 10s
    And the totals are
      | completed     | 2 |
      | left in queue | 0 |
