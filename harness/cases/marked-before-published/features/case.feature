Feature: Marking an outbox row before the broker confirms

  Scenario Outline: the broker rejects one send (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the queue responds with "InternalFailure"
      | only  | SendMessage |
      | for   | M2          |
      | until | 1 calls     |
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
