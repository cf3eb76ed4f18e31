Feature: Killing one child process of a worker

  Scenario Outline: a child process crashes <where> (<variant>)
    Given the messages M1 to M3
    And the variant is <variant>
    And a child of the worker is killed <where> of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 3 |
      | left in queue     | 0 |
      | external requests | 3 |
    And M2 was received <received> times

    Examples:
      | variant     | where                  | received |
      | broken      | at charging            | 2        |
      | fixed       | before "POST /charges" | 2        |
      | fixed       | at finished            | 2        |
      | other       | at popped              | 1        |
      | broken-pool | before "RPUSH taken"   | 2        |
