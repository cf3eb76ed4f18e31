Feature: The quarantine brake

  If many recent jobs are quarantined, the cause is unlikely to be poison messages. The fleet then
  stops quarantining and receiving. The remaining messages stay in the queue, even across restarts.

  # The restarts must have no visible effect.
  @always
  Scenario: the fleet stops if every job fails, and stays stopped after restarts
    Given the messages M1 to M100
    And M1 to M100 are malformed
    And the quarantine threshold is 20
    And consumption is expected to stop
    When all messages are submitted
    Then the totals are
      | quarantined (attempt limit) | at most 11 |
      | quarantined + left in queue | 100        |
      | dead letters                | 0          |
      | external requests           | 0          |
    And consumption is "stopped"
    And stopped was reached with "quarantine rate too high"
    When the worker is killed
    And the system is idle
    And the worker is killed
    Then nothing happens during the next 20 calls of the worker
    And the totals are
      | quarantined (attempt limit) | at most 11 |
      | quarantined + left in queue | 100        |
      | dead letters                | 0          |
      | external requests           | 0          |
    And consumption is "stopped"

  # The restarts must have no visible effect.
  @always
  Scenario: jobs quarantined before a restart count toward the brake
    Given the messages M1 to M20
    And M1 to M20 are malformed
    And the attempt limit is 1
    And the quarantine threshold is 20
    And consumption is expected to stop
    And the worker is killed at deleted of M4 and M8 once
    When all messages are submitted
    Then the totals are
      | quarantined (attempt limit) | 10 |
      | left in queue               | 10 |
      | dead letters                | 0  |
      | external requests           | 0  |
    And consumption is "stopped"
    And stopped was reached with "quarantine rate too high"
