Feature: Redriving a finished job

  Scenario Outline: an operator redrives the dead-letter queue (<variant>)
    Given the variant is <variant>
    And the message M1
    When all messages are submitted
    And M1 has reached deleted
    And the queue dead is redriven to its source
    Then the totals are
      | completed         | 1 |
      | external requests | 1 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
