Feature: The broker's container is killed

  # The harness produces the records itself, so the crash must come after the last one.
  Scenario: every record is committed after the broker is back
    Given the messages M1 to M5
    And the broker crashes
      | from  | 5 completed |
      | until | 1s          |
    When all messages are submitted
    Then the totals are
      | completed     | 5 |
      | left in queue | 0 |
