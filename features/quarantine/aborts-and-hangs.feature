Feature: Aborts, memory exhaustion and hangs

  Not every failure is a SIGKILL. A worker can abort or run out of memory, a job can hang, and a
  heartbeat can stall. The service must classify each case correctly.

  Scenario: a message whose worker aborts on every attempt is quarantined
    Given the messages M1 to M5
    And the worker gets SIGABRT at processing of M3 every time
    When all messages are submitted
    Then the totals are
      | attempts started            | 7 |
      | attempts counted            | 3 |
      | completed                   | 4 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 4 |

  Scenario: a document that exceeds the memory limit is quarantined
    Given the messages M1 to M5
    And M3 is memory-hungry
    When all messages are submitted
    Then the totals are
      | attempts started            | 7 |
      | attempts counted            | 3 |
      | completed                   | 4 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 4 |
    And M3 was received 4 times

  Scenario: a job that hangs is quarantined as timed out
    Given the messages M1 to M5
    And the job deadline is 2s
    And the worker is held at processing of M3 every time
    When all messages are submitted
    Then the totals are
      | attempts started        | 7 |
      | attempts counted        | 3 |
      | completed               | 4 |
      | quarantined (timed out) | 1 |
      | left in queue           | 0 |
      | external requests       | 4 |

  # The stalled heartbeat must have no visible effect.
  @always
  Scenario: a stalled heartbeat does not count as a crash
    Given the messages M1 to M4
    And 2 instances of the worker run
    And the lease is 1s
    And the visibility timeout is 3
    And the worker is delayed by 1500ms at read of M1 once
    And the database hangs
      | of    | triggering process                |
      | only  | update incarnations i set beat_at |
      | from  | started of M1                     |
      | until | 2s                                |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 4 |
      | completed         | 4 |
