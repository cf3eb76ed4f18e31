Feature: A published client

  Scenario: every answer is the same as without a tap
    Given the messages M1 to M3
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
