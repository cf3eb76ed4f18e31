Feature: The broker's container is killed

  Scenario: every record is committed after the broker is back
    Given the messages M1 to M5
    And the broker crashes
      | from  | 2 completed |
      | until | 1s          |
    When all messages are submitted
    Then the totals are
      | completed     | 5 |
      | left in queue | 0 |
