Feature: Looking up queues by name

  Scenario Outline: parallel scenarios have separate queues (<variant>, <which>)
    Given the variant is <variant>
    And the messages M1 to M3
    When all messages are submitted
    Then the totals are
      | completed | 3 |

    Examples:
      | variant | which  |
      | fixed   | first  |
      | fixed   | second |
      | fixed   | third  |
      | broken  | fourth |
