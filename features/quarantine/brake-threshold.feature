Feature: Thresholds of the quarantine brake

  The brake stops the fleet if the percentage of quarantined jobs exceeds the threshold. It
  considers the last 50 finished jobs, and needs at least 10. These scenarios test both sides of
  each limit.

  Scenario: the fleet stops above the threshold, but not exactly at it
    Given the messages M1 to M12
    And M9 to M12 are malformed
    And the attempt limit is 1
    And the quarantine threshold is 20
    And consumption is expected to stop
    When all messages are submitted
    Then the totals are
      | completed                   | 8 |
      | quarantined (attempt limit) | 3 |
      | left in queue               | 1 |
    And consumption is "stopped"
    When the operator runs pause
    And the operator runs status
    Then the command output contains '"mode": "stopped"'
    And the command output contains '"reason": "quarantine rate too high"'
    When the operator runs resume
    Then the totals are
      | completed                   | 8 |
      | quarantined (attempt limit) | 4 |
      | left in queue               | 0 |
    And consumption is "normal"
    And stopped was reached once

  Scenario: timed-out jobs trigger the brake and are held back by it
    Given the messages M1 to M12
    And M10 and M11 are malformed
    And the attempt limit is 1
    And the job deadline is 2s
    And the quarantine threshold is 20
    And the worker is held at processing of M9 and M12 every time
    And consumption is expected to stop
    When M1 to M11 are submitted
    Then the totals are
      | completed                   | 8 |
      | quarantined (attempt limit) | 2 |
      | quarantined (timed out)     | 1 |
    When M12 is submitted
    Then the totals are
      | quarantined (attempt limit) | 2 |
      | quarantined (timed out)     | 1 |
      | left in queue               | 1 |
    And consumption is "stopped"

  Scenario: undecodable messages trigger the brake and are held back by it
    Given the messages M1 to M8
    And the quarantine threshold is 20
    And consumption is expected to stop
    When all messages are submitted
    Then the totals are
      | completed | 8 |
    When M9 is put on the queue jobs with the body "not JSON"
    And M10 is put on the queue jobs with the body "not JSON"
    And M11 is put on the queue jobs with the body "not JSON"
    And M12 is put on the queue jobs with the body "not JSON"
    Then the totals are
      | quarantined (undecodable) | 3 |
      | left in queue             | 1 |
    And stopped was reached with "quarantine rate too high"

  Scenario: unknown outcomes trigger the brake and are held back by it
    Given the messages M1 to M12
    And the quarantine threshold is 20
    And consumption is expected to stop
    And the partner responds with 502
      | only  | POST /notifications  |
      | for   | M9, M10, M11 and M12 |
      | until | stopped              |
    When all messages are submitted
    Then the totals are
      | completed                     | 8 |
      | quarantined (outcome unknown) | 3 |
      | left in queue                 | 1 |
    And stopped was reached with "quarantine rate too high"

  # Fifty quarantined jobs fill the window and exceed 99%. If M1 still counted, they would not.
  Scenario: only the last 50 jobs count
    Given the messages M1 to M53
    And M2 to M53 are malformed
    And the attempt limit is 1
    And the quarantine threshold is 99
    And consumption is expected to stop
    When M1 is submitted
    Then M1 finished as completed
    When M2 to M53 are submitted
    Then the totals are
      | completed                   | 1  |
      | quarantined (attempt limit) | 50 |
      | left in queue               | 2  |
    And consumption is "stopped"

  Scenario: resolving a record frees capacity in quarantine
    Given the messages M1 to M3
    And M1 to M3 are malformed
    And the attempt limit is 1
    And the quarantine capacity is 2
    When M1 and M2 are submitted
    Then the totals are
      | quarantined (attempt limit) | 2 |
    When the operator runs resolve "done" for M1
    And M3 is submitted
    Then the totals are
      | quarantined (attempt limit) | 3 |
      | left in queue               | 0 |
    And consumption is "normal"
