Feature: A job that takes longer than the visibility timeout

  Scenario Outline: the message is not dead-lettered while the job runs (<variant>)
    Given the variant is <variant>
    And the message M1
    When all messages are submitted
    Then the totals are
      | completed         | 1 |
      | external requests | 1 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
