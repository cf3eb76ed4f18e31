Feature: Crashes with TLS connections

  Scenario: a kill before a call blocks it, and a kill after a call does not
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M1 once
    And the worker is killed after "insert into paid" of M2 once
    When all messages are submitted
    Then M1 was received 2 times
    And M2 was received 2 times
    And the totals are
      | paid              | 3 |
      | external requests | 3 |
      | left in queue     | 0 |
