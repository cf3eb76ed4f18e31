Feature: Repeating a job after a crash

  Scenario Outline: the worker is killed between the commit and the delete (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker is killed at <stage> of M2 once
    When all messages are submitted
    Then the totals are
      | completed | 3 |

    Examples:
      | variant | stage  |
      | broken  | added  |
      | fixed   | marked |
