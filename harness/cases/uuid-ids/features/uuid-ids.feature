Feature: UUID job IDs submitted directly to a queue

  Scenario Outline: the worker is killed before the insert (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker is killed before "insert into parcels" of M2 once
    When all messages are submitted
    Then the totals are
      | packed | 3 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
