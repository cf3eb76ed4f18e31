Feature: A table is empty before its tap has seen why

  Scenario Outline: the answer comes a second after the commit (<variant>)
    Given the variant is <variant>
    And the message M1
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |

    Examples:
      | variant |
      | broken  |
      | mended  |
