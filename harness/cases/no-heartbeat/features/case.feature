Feature: Long-running jobs

  Scenario Outline: two workers run without faults (<variant>)
    Given the variant is <variant>
    And the message M1
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
