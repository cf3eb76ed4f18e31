Feature: A stateful stub

  Scenario: no faults
    Given the messages M1 to M3
    When all messages are submitted
    Then the totals are
      | left in queue     | 0 |
      | external requests | 3 |

  Scenario: a process crashes
    Given the messages M1 to M3
    And the worker is killed after "PUT /shelf/{job}" of M2 once
    When all messages are submitted
    Then the totals are
      | left in queue     | 0 |
      | external requests | 3 |
