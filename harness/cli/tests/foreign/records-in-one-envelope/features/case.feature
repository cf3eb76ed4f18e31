Feature: Several records in one notification

  Scenario Outline: one of three records can not be fetched (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker gets error 503 at "GET /objects/{job}" of M2 once
    When all messages are submitted
    Then the system is idle

    Examples:
      | variant |
      | broken |
      | mended |

  Scenario: the message is deleted after its first record (broken)
    Given the variant is broken-and-hasty
    And the messages M1 to M3
    When all messages are submitted
    Then the system is idle

  Scenario: all records lie in one dead letter
    Given the variant is helpless
    And the messages M1 to M3
    When all messages are submitted
    Then M1 to M3 were received 2 times
