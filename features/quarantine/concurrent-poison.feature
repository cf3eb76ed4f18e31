Feature: A poison message among concurrent jobs

  If a worker crashes with several messages in flight, the crash counts against none of them. The
  fleet starts a trial and takes one message at a time, so the next crash identifies the poison
  message.

  Background:
    Given the messages M1 to M20
    And M3 is poison
    And the concurrency is 5
    And M16 to M20 wait for each other at processing

  Scenario: the first crash does not count, and only the poison message is quarantined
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
      | external requests           | 19 |
    And M3 has 4 attempts started
    And the stored failure count of M3 is 3
    And M1, M2, M4 and M5 have 2 attempts started
    And M6 to M20 have 1 attempts started
    And the worker had a peak of 5 messages in flight before trial-started
    And the worker had a peak of 1 message in flight between trial-started and trial-ended
    And the worker had a peak of 5 messages in flight after trial-ended
    And consumption is "normal"

  Scenario: another job's write that is in flight during the crash is not repeated
    Given the worker is held at partner-sent of M5 once
    And the worker is held at processing of M1, M2 and M4 once
    And M3 waits at processing until M5 has reached partner-sent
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
      | external requests             | 19 |
    And M5 has 1 attempts started
    And M5 has 1 external requests
    And the label of M5 is "outcome unknown"
    And consumption is "normal"
