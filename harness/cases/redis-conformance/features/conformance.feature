Feature: Conformance with redis-py

  Scenario: replies are the same with and without the proxy
    Given the messages M1 to M3
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
