Feature: Prefetched messages

  Scenario Outline: the worker gets SIGTERM (<variant>)
    Given the variant is <variant>
    And the messages M1 to M6
    And the worker gets SIGTERM at committed of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 6 |
      | left in queue     | 0 |
      | external requests | 6 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
