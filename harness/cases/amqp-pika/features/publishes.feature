Feature: The worker republishes each job before it processes it

  Scenario: publishes fail in confirm mode
    Given the messages M1 to M4
    And the variant is relay
    And the worker sends a duplicate request at "basic.publish jobs" of M1 once
    And the worker gets error NACK at "basic.publish jobs" of M2 once
    And the worker loses the reply at "basic.publish jobs" of M3 once
    And the worker loses its request at "basic.publish jobs" of M4 once
    When all messages are submitted
    Then the totals are
      | completed     | 4 |
      | left in queue | 0 |
    And M1 was received 3 times
    And M2 was received 3 times
    And M3 was received 4 times
    And M4 was received 3 times

  Scenario: a publish without a confirm is dropped
    Given the message M1
    And the variant is unconfirmed
    And the worker gets error NACK at "basic.publish jobs" of M1 once
    And the worker is killed at acknowledged of M1 once
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |

  Scenario: a transaction takes effect only when it commits
    Given the messages M1 to M2
    And the variant is transactional
    And the worker is killed before "tx.commit" of M1 once
    When all messages are submitted
    Then the totals are
      | completed     | 2 |
      | left in queue | 0 |
    And M1 was received 3 times
    And M2 was received 2 times

  Scenario: a message waits in a delay queue
    Given the messages M1 to M2
    And the variant is delaying
    When all messages are submitted
    Then the totals are
      | completed     | 2 |
      | left in queue | 0 |
    And M1 was received 2 times
    And M2 was received 2 times
