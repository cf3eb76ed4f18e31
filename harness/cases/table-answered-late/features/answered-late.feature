Feature: The table is empty before the proxy sees the reply

  Scenario Outline: the reply arrives one second after the commit (<variant>)
    Given the variant is <variant>
    And the message M1
    When all messages are submitted
    Then the totals are
      | completed     | 1 |
      | left in queue | 0 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
