Feature: Deliveries and acknowledgements

  Scenario: the proxy is transparent to pika
    Given the message M1
    And the variant is conforming
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |
    And routed was reached 14 times
    And fetched was reached 14 times

  Scenario: the worker crashes with a message in flight
    Given the messages M1 to M3
    And the worker is killed at received of M1 once
    And the worker is killed before "basic.ack" of M2 once
    And the worker is killed at acknowledged of M3 once
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
    And M1 was received 2 times
    And M2 was received 2 times
    And M3 was received 1 time
    And the worker had a peak of 1 message in flight

  Scenario: one message is requeued and another is rejected
    Given the messages M1 to M3
    And 2 instances of the worker run
    And the worker gets error 503 at finished of M1 the first 5 times
    And the worker gets error 400 at finished of M2 once
    When all messages are submitted
    Then the totals are
      | completed     | 2 |
      | left in queue | 0 |
      | dead letters  | 1 |
    And M1 was received 6 times
    And M2 was received 1 time

  Scenario: deliveries and acknowledgements fail
    Given the messages M1 to M6
    And the worker loses the reply at received of M1 once
    And the worker loses its request at acknowledged of M2 once
    And the worker gets error PRECONDITION_FAILED at acknowledged of M3 once
    And the worker gets error CONNECTION_FORCED at acknowledged of M4 once
    And the worker exceeds the visibility timeout before "basic.ack" of M5 once
    And the worker loses the reply at acknowledged of M6 once
    When all messages are submitted
    Then the totals are
      | completed     | 6 |
      | left in queue | 0 |
    And M1 was received 2 times
    And M2 was received 2 times
    And M3 was received 2 times
    And M4 was received 2 times
    And M5 was received 2 times
    And M6 was received 1 time

  Scenario: automatic acknowledgement
    Given the message M1
    And the variant is automatic
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |

  Scenario: the worker uses an undeclared queue
    Given the message M1
    And the variant is unlisted
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |
