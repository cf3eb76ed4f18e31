Feature: An outage

  Scenario: consumption pauses and no message is set aside
    Given the messages M1 to M5
    And the courier is down
    When all messages are submitted
    And 2 minutes pass
    Then the dead-letter queue is empty
    When the courier comes back
    Then all messages are completed

  Scenario: the traffic shows the pause
    Given the messages M1 to M5
    And the courier is down
    When all messages are submitted
    Then consumption pauses
    When the courier comes back
    Then all messages are completed
