Feature: Backoff during a queue outage

  Scenario Outline: the worker backs off while the queue returns errors (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the system is running
    When the queue responds with "ServiceUnavailable"
      | only  | ReceiveMessage |
      | until | 3s             |
    And all messages are submitted
    Then the totals are
      | completed     | 3          |
      | left in queue | 0          |
      | receive calls | at most 40 |
    And the worker made 2 to 40 calls of ReceiveMessage
    And the worker made at most 8 calls of "ReceiveMessage jobs" in any second

    Examples:
      | variant |
      | broken  |
      | fixed   |

  Scenario Outline: the worker backs off while the queue refuses connections (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    When M1 to M3 are submitted
    And M1 to M3 have reached deleted
    And the queue refuses connections
      | of    | worker |
      | until | 3s     |
    Then the totals are
      | completed     | 3          |
      | left in queue | 0          |
      | receive calls | at most 40 |
    And the worker made 2 to 40 calls of ReceiveMessage
    And the worker made at most 8 calls of "ReceiveMessage jobs" in any second

    Examples:
      | variant |
      | broken  |
      | fixed   |
