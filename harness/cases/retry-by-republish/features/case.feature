Feature: Retrying with a new message

  Scenario Outline: the worker crashes between the resend and the delete (<variant>)
    Given the variant is <variant>
    And the messages M1 to M2
    And the worker gets error 503 at charging of M1 once
    And the worker is killed at resent of M1 once
    When all messages are submitted
    Then the totals are
      | completed         | 2 |
      | left in queue     | 0 |
      | external requests | 2 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
