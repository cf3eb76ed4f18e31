Feature: Stages by value

  Scenario: each row of a batch passes its own stage, and the periodic job none
    Given the messages M1 to M3
    When all messages are submitted
    Then the totals are
      | by bind        | 1 |
      | by reply       | 2 |
      | by row         | 1 |
      | sweeps         | 1 |
      | swept messages | 0 |

  Scenario: a small job id is not found in a date, a name or a content length
    Given the messages M1 to M20
    When all messages are submitted
    Then the totals are
      | by reply | 19 |
      | by row   | 1  |
