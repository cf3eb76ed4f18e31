Feature: Hooks

  Scenario: a kill before the request
    Given the messages M1 to M2
    And the worker is killed before "POST /events" of M2 once
    When all messages are submitted
    Then the totals are
      | left in queue     | 0 |
      | external requests | 2 |

  Scenario: a kill after the request
    Given the messages M1 to M3
    And the worker is killed after "POST /events" of M2 once
    When all messages are submitted
    Then the totals are
      | left in queue     | 0 |
      | external requests | 3 |
