Feature: Kills under TLS

  Scenario: before a call nothing of it arrives, and after it all has
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M1 once
    And the worker is killed after "insert into paid" of M2 once
    When all messages are submitted
    Then M1 was received 2 times
    And M2 was received 2 times
    And the totals are
      | paid             | 3 |
      | outside requests | 3 |
      | left in queue    | 0 |
