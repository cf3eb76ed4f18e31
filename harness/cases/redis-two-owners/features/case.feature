Feature: Claiming an entry that another worker is processing

  Scenario Outline: a slow job keeps its entry (<variant>)
    Given the variant is <variant>
    And the message M1
    When M1 is submitted
    Then the totals are
      | left in queue | 0 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
