Feature: aio-pika

  Scenario: one of five jobs fails
    Given the messages M1 to M5
    And the worker gets error 500 at "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed     | 4 |
      | left in queue | 0 |
      | dead letters  | 1 |

  Scenario: the worker crashes during a job, then loses its connection
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M1 once
    And the worker loses the reply at "basic.deliver" of M2 once
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
    And M1 was received 2 times
    And M2 was received 2 times
