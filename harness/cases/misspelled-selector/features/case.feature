Feature: Recording a permanently failed job

  Scenario: the worker deletes the message before it records the failure
    Given the variant is broken
    And the messages M1 to M3
    And the worker gets error 422 at charging of M2 every time
    When all messages are submitted
    Then the totals are
      | completed     | 2 |
      | failed        | 1 |
      | left in queue | 0 |
