Feature: Recording an attempt before any work

  @acceptance
  Scenario: a crash just after recording an attempt counts as a failure
    Given the message M1
    And the worker is killed at attempt-recorded of M1 the first time
    When all messages are submitted
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received twice
    And the worker was killed once
    And consumption is "normal"

  # The worker is held only so that the scenario has time to read the state.
  @always
  Scenario: an attempt is marked as started before its document is read
    Given the message M1
    And the worker is held at read of M1 once
    When M1 is submitted
    And M1 has reached read
    Then the latest attempt state of M1 is still "started"
    When the held worker resumes
    Then M1 reached started once

  Scenario: repeated crashes just after recording an attempt lead to quarantine
    Given the messages M1 to M3
    And the worker is killed 3 times at attempt-recorded of M2
    When all messages are submitted
    Then the totals are
      | attempts started            | 5 |
      | attempts counted            | 3 |
      | completed                   | 2 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 2 |
    And M2 was received 4 times
