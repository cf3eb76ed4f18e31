Feature: huey

  Scenario: one of five jobs fails and is retried
    Given the messages M1 to M5
    And the worker gets error 503 at "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |
    And M2 was sent 2 times
