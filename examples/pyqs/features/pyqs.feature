Feature: PyQS

  Scenario: five jobs, and a worker dies with one in hand
    Given the messages M1 to M5
    And the worker is killed before "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed        | 5 |
      | left in queue    | 0 |
      | outside requests | 5 |

  Scenario: a child dies with a job in hand
    Given the message M1
    And the visibility is 8
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
