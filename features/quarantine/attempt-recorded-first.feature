Feature: An attempt is recorded before anything else happens

  Scenario: a worker killed just after it recorded the attempt leaves it in the count
    Given the message M1
    And the worker is killed at attempt-recorded of M1 the first time
    When all messages are submitted
    Then the totals are
      | attempts started | 2 |
      | attempts counted | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
    And M1 was received 2 times
    And the worker was killed 1 time
    And consumption is "normal"

  # The hold only gives time to look.
  @always
  Scenario: an attempt is on record as started before its document is read
    Given the message M1
    And the worker is held at read of M1 once
    When M1 is submitted
    And M1 has reached read
    Then the latest state of M1 is still "started"
    When the held worker resumes
    Then M1 reached started 1 time

  Scenario: a worker killed each time it has recorded an attempt gives the message up at the limit
    Given the messages M1 to M3
    And the worker is killed at attempt-recorded of M2 the first 3 times
    When all messages are submitted
    Then the totals are
      | attempts started            | 5 |
      | attempts counted            | 3 |
      | completed                   | 2 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | outside requests            | 2 |
    And M2 was received 4 times
