Feature: Delayed messages in a sorted set

  Scenario Outline: the worker crashes while it moves a due message (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker is killed at due of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 3 |
      | left in queue     | 0 |
      | external requests | 3 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
