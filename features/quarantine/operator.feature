Feature: Operator commands for quarantined jobs

  A quarantined job is never deleted or replayed automatically. An operator can inspect it, and then
  resolve or replay it.

  Background:
    Given the messages M1 to M3
    And the worker is killed 3 times at processing of M2

  @acceptance
  Scenario: a quarantined job can be inspected and is not replayed automatically
    When all messages are submitted
    Then M2 finished as quarantined
    And the stored content of M2 equals the submitted content
    And the stored body of M2 equals the delivered body
    And the label of M2 is "attempt limit"
    When the operator runs list
    Then the command output contains '"label": "attempt limit"'
    When the worker is restarted
    And the publisher is restarted
    Then the totals are
      | attempts started            | 5 |
      | completed                   | 2 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And M2 was received 4 times

  Scenario: a replay needs a cause, resets the attempt count and keeps the history
    When all messages are submitted
    Then M2 finished as quarantined
    And the operator may not run replay for M2
    And the command output contains "cause"
    When the operator runs cause "the worker was killed by hand" for M2
    And the operator runs replay for M2
    Then M2 finished as completed
    And the totals are
      | attempts started  | 6 |
      | completed         | 3 |
      | left in queue     | 0 |
      | external requests | 3 |
    And the state of M2 is "succeeded"
    And M2 has 4 attempts started
    And the quarantine record count of M2 is 1
    And M2 was sent twice
    And the cause of M2 is "the worker was killed by hand"
    And the operator log of M2 is "cause, replay"
    And the operator may not run replay for M2
    And the operator may not run resolve-done for M2
    And the command output contains "already been replayed or resolved"
    When the operator runs list
    Then the command output contains '"cause": "the worker was killed by hand"'

  Scenario: an unknown outcome can be replayed only after it is resolved as not done
    Given the worker is killed at intent-recorded of M3 the first time
    When all messages are submitted
    Then the label of M3 is "outcome unknown"
    When the operator runs cause "the worker was killed by hand" for M3
    Then the operator may not run replay for M3
    When the operator runs confirm-not-done "the service's own log" for M3
    Then the verification note of M3 is "the service's own log"
    And the operator may not run resolve-done for M3
    And the operator log of M3 is "cause, resolve not done"
    And the state of M3 is "quarantined"
    When the operator runs confirm-not-done "the service's own log" for M2
    Then the operator may not run replay for M2
    And the command output contains "a replay needs a recorded cause"
    When the operator runs replay for M3
    Then M3 finished as completed
    And M3 has 1 external requests

  Scenario: an unknown outcome that is resolved as done completes without another write
    Given the worker is killed at partner-sent of M3 the first time
    When all messages are submitted
    Then the label of M3 is "outcome unknown"
    When the operator runs confirm-done "the service's own log" for M3
    Then the state of M3 is "succeeded"
    And the verification note of M3 is "the service's own log"
    And M3 has 1 external requests
    And the client text of M3 equals the submitted content
    And M3 was sent once
    And the state of M2 is "quarantined"
    When the operator runs cause "the worker was killed by hand" for M3
    Then the operator may not run replay for M3
    And the command output contains "nothing is left to replay"

  Scenario: the status shows the number of in-flight, quarantined and pending jobs
    When all messages are submitted
    Then M2 finished as quarantined
    When the operator runs status
    Then the command output contains '"mode": "normal"'
    And the command output contains '"workers": 1'
    And the command output contains '"in_flight": 0'
    And the command output contains '"in_quarantine": 1'
    And the command output contains '"pending": 0'
    When the operator runs resolve "done" for M2
    And the operator runs status
    Then the command output contains '"in_quarantine": 0'
