Feature: Stages that match on values

  Scenario: each row of a batch reaches its own stage, and the periodic job reaches none
    Given the messages M1 to M3
    When all messages are submitted
    Then the totals are
      | by bind        | 1 |
      | by reply       | 2 |
      | by row         | 1 |
      | sweeps         | 1 |
      | swept messages | 0 |

  Scenario: a small job ID does not match a date, a name or a content length
    Given the messages M1 to M20
    When all messages are submitted
    Then the totals are
      | by reply | 19 |
      | by row   | 1  |
