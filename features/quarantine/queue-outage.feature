Feature: Queue outages

  The queue keeps every message that it has accepted, and no job runs twice after it recovers.

  Background:
    Given the messages M1 to M10

  # The outage must have no visible effect.
  @always
  Scenario: all jobs complete after the queue freezes
    Given the queue freezes
      | from  | 3 completed |
      | until | 1s          |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0  |
      | completed         | 10 |
      | quarantined       | 0  |
      | left in queue     | 0  |
      | dead letters      | 0  |
      | external requests | 10 |

  # The outage must have no visible effect.
  @always
  Scenario: all jobs complete after the queue crashes and recovers
    Given the visibility timeout is 2
    And the queue crashes
      | from  | 3 completed |
      | until | 1s          |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0  |
      | completed         | 10 |
      | quarantined       | 0  |
      | left in queue     | 0  |
      | external requests | 10 |

  Scenario: no job is repeated while deletes fail
    Given the visibility timeout is 1
    And the queue responds with "InternalFailure"
      | only  | DeleteMessage |
      | until | 10 calls      |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0  |
      | completed         | 10 |
      | quarantined       | 0  |
      | left in queue     | 0  |
      | external requests | 10 |
    And stepped-back was reached at least 10 times
