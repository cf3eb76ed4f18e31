Feature: Dramatiq on Redis

  Scenario: one of five jobs fails and is retried
    Given the messages M1 to M5
    And the worker gets error 503 at "POST /charges" of M2 once
    When all messages are submitted
    Then all messages are completed within 5 minutes
    And the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |
    And M2 was sent 3 times

  Scenario: the worker crashes during a job
    Given the message M1
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then M1 is completed within 6 hours
    And the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received 2 times

  Scenario: a job that always fails is dead-lettered
    Given the messages M1 to M2
    And the worker gets error 503 at "POST /charges" of M2 every time
    When all messages are submitted
    And 5 minutes pass
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |
      | dead letters  | 1 |
