Feature: Retrying a webhook

  Scenario Outline: the receiver handles the webhook but returns an error (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the service applies requests but responds with 502
      | for   | M2      |
      | until | 1 calls |
    When all messages are submitted
    Then the totals are
      | completed         | 3 |
      | left in queue     | 0 |
      | external requests | 3 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
