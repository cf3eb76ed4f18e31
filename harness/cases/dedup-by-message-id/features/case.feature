Feature: Duplicate events from a topic

  Scenario Outline: one event arrives in two queue messages (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    When all messages are submitted
    And M2 has reached committed
    And a duplicate of M2 is put on the queue jobs
    Then the totals are
      | completed         | 3 |
      | left in queue     | 0 |
      | external requests | 3 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
