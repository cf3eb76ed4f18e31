Feature: A queue accessed only through Lua scripts

  Scenario: the worker crashes with a message in flight (fixed)
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
    And M2 was received 2 times

  Scenario: an early acknowledgement fails even though the totals match (broken)
    Given the messages M1 to M3
    And the variant is broken
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
