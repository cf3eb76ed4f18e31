Feature: Recording a message after popping it

  Scenario Outline: the worker crashes with a message in flight (<variant>)
    Given the messages M1 to M3
    And the worker is killed at <stage> of M2 once
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |

    Examples:
      | variant | stage  |
      | broken  | popped |
      | fixed   | kept   |
