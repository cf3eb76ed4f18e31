Feature: Several records in one SNS envelope

  Scenario Outline: one of three records cannot be fetched (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker gets error 503 at "GET /objects/{job}" of M2 once
    When all messages are submitted
    Then the system is idle

    Examples:
      | variant |
      | broken  |
      | fixed   |

  Scenario: the message is deleted after its first record (broken)
    Given the variant is broken-early-delete
    And the messages M1 to M3
    When all messages are submitted
    Then the system is idle

  Scenario: all records are dead-lettered together
    Given the variant is always-failing
    And the messages M1 to M3
    When all messages are submitted
    Then M1 to M3 were received 2 times
