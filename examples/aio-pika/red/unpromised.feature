Feature: what aio-pika does not promise

  # At least once: what is done and not yet acknowledged is done again.
  Scenario: the worker dies before its acknowledgement
    Given the message M1
    And the worker is killed before "basic.ack" of M1 once
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |
