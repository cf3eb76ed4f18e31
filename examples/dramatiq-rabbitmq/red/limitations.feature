Feature: Limitations of Dramatiq on RabbitMQ

  # Delivery is at least once: a finished job runs again if it was not acknowledged.
  Scenario: the worker crashes before it acknowledges a job
    Given the message M1
    And the worker is killed before "basic.ack" of M1 once
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |
