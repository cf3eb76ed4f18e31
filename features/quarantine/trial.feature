Feature: Trial mode

  After a crash with several messages in flight, each worker takes one message at a time. The trial
  ends when enough messages in a row finish without a crash. A pause neither ends nor advances it.

  Background:
    Given the concurrency is 2
    And the trial length is 4

  Scenario: a trial keeps its configured length across an operator's pause
    Given the messages M1 to M4
    And the worker is held at processing of M1 and M2 once
    When M1 and M2 are submitted
    And M1 and M2 have reached processing
    And the worker is killed
    Then M1 and M2 finished as completed
    And consumption is "trial"
    When the operator runs pause
    And the operator runs status
    Then the command output contains '"mode": "paused"'
    And the command output contains '"reason": "operator"'
    When the operator runs resume
    And the operator runs status
    Then the command output contains '"mode": "trial"'
    And the command output contains '"trial_left": 2'
    When the worker is restarted
    And M3 is submitted
    Then M3 finished as completed
    And consumption is "trial"
    When M4 is submitted
    Then M4 finished as completed
    And consumption is "normal"
    And the totals are
      | attempts started | 6 |
      | attempts counted | 0 |
      | completed        | 4 |

  Scenario: a job that finishes during a pause does not advance the trial
    Given the messages M1 to M5
    And the worker is held at processing of M1 and M2 once
    And the worker is held at processing of M3 once
    When M1 and M2 are submitted
    And M1 and M2 have reached processing
    And the worker is killed
    Then M1 and M2 finished as completed
    When M3 is submitted
    And M3 has reached processing
    And the operator runs pause
    And the held worker resumes
    And M3 has reached deleted
    And M4 is submitted
    And M4 has reached marked
    Then nothing happens during the next 5 calls of the worker
    And M4 has not reached received yet
    When the operator runs resume
    Then M4 finished as completed
    And consumption is "trial"
    When M5 is submitted
    Then M5 finished as completed
    And consumption is "normal"

  Scenario: a crash restarts the trial
    Given the messages M1 to M6
    And the worker is held at processing of M1 and M2 once
    And the worker is killed at processing of M3 once
    When M1 and M2 are submitted
    And M1 and M2 have reached processing
    And the worker is killed
    Then M1 and M2 finished as completed
    When M3 to M5 are submitted
    Then M3 to M5 finished as completed
    And consumption is "trial"
    When M6 is submitted
    Then M6 finished as completed
    And consumption is "normal"
    And the totals are
      | attempts counted | 1 |

  @always
  Scenario: an operator's pause lasts until an operator resumes
    Given the message M1
    And the system is running
    When the operator runs pause
    And M1 is submitted
    Then the totals are
      | attempts started | 0 |
      | left in queue    | 1 |
    And consumption is "paused by an operator"
    When the worker is restarted
    Then nothing happens during the next 10 calls of the worker
    And consumption is "paused by an operator"
    When the operator runs resume
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |

  Scenario: an outage neither ends nor advances the trial
    Given the messages M1 to M3
    And the worker is held at processing of M1 and M2 once
    When M1 and M2 are submitted
    And M1 and M2 have reached processing
    And the worker is killed
    Then M1 and M2 finished as completed
    When the partner goes down
    And M3 is submitted
    And M3 has reached released
    And the partner recovers
    Then M3 finished as completed
    And paused was reached with "external service"
    When the operator runs status
    Then the command output contains '"trial_left": 1'
