Feature: Dramatiq on RabbitMQ

  Scenario: one of five jobs is retried and another is dead-lettered
    Given the messages M1 to M5
    And the worker gets error 503 at "POST /charges" of M2 once
    And the worker gets error 503 at "POST /charges" of M3 every time
    When all messages are submitted
    Then the totals are
      | completed     | 4 |
      | left in queue | 0 |
      | dead letters  | 1 |

  Scenario: the worker crashes during a job
    Given the message M1
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |
    And M1 was received 2 times
