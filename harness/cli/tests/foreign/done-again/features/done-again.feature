Feature: A job that is done again after a crash

  Scenario Outline: killed between the end and the deletion (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker is killed at <stage> of M2 once
    When all messages are submitted
    Then the totals are
      | completed | 3 |

    Examples:
      | variant | stage  |
      | broken  | added  |
      | mended  | marked |
