Feature: Poison among neighbours

  Several messages are in hand when the worker dies. Nobody can tell whose fault it was, so nobody
  is charged: the fleet takes one at a time until the next crash points at a single message.

  Background:
    Given the messages M1 to M20
    And M3 is poison
    And the concurrency is 5
    And M16 to M20 wait for each other at processing

  Scenario: the first crash charges nobody, and only the poison is put aside
    Given the worker is held at processing of M1, M2, M4 and M5 once
    And M3 waits at processing until M1, M2, M4 and M5 have reached processing
    When M1 to M5 are submitted
    And M3 has reached quarantined
    And M6 to M20 are submitted
    Then the totals are
      | attempts started            | 27 |
      | attempts counted            | 3  |
      | completed                   | 19 |
      | quarantined (attempt limit) | 1  |
      | quarantined                 | 1  |
      | left in queue               | 0  |
      | outside requests            | 19 |
    And M3 has 4 attempts started
    And the attempts in quarantine of M3 is 3
    And M1, M2, M4 and M5 have 2 attempts started
    And M6 to M20 have 1 attempts started
    And the worker had a peak of 5 messages in flight before on-trial
    And the worker had a peak of 1 message in flight between on-trial and trial-over
    And the worker had a peak of 5 messages in flight after trial-over
    And consumption is "normal"

  Scenario: what was performed when the worker died is unknown, and is not repeated
    Given the worker is held at outside-sent of M5 once
    And the worker is held at processing of M1, M2 and M4 once
    And M3 waits at processing until M5 has reached outside-sent
    And M3 waits at processing until M1, M2 and M4 have reached processing
    When M1 to M5 are submitted
    And M3 has reached quarantined
    And M6 to M20 are submitted
    Then the totals are
      | attempts started              | 26 |
      | attempts counted              | 3  |
      | completed                     | 18 |
      | quarantined (attempt limit)   | 1  |
      | quarantined (outcome unknown) | 1  |
      | left in queue                 | 0  |
      | outside requests              | 19 |
    And M5 has 1 attempts started
    And M5 has 1 outside requests
    And the label of M5 is "outcome unknown"
    And consumption is "normal"
