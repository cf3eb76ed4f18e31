Feature: A crash at the same step of every attempt

  Wherever a job kills its worker, it finishes after at most three crashes, its write is not
  repeated, and the other jobs complete.

  Scenario Outline: a job that always kills its worker at <stage> is quarantined
    Given the messages M1 and M2
    And the worker is killed at <stage> of M1 every time
    When all messages are submitted
    Then the totals are
      | completed             | 1 |
      | quarantined (<label>) | 1 |
      | left in queue         | 0 |
      | dead letters          | 0 |
    And the worker was killed <crashes> times
    And M1 has <writes> external requests

    Examples:
      | stage           | label           | crashes | writes |
      | started         | attempt limit   | 3       | 0      |
      | intent-recorded | outcome unknown | 1       | 0      |
      | partner-sending | outcome unknown | 1       | 0      |
      | partner-sent    | outcome unknown | 1       | 1      |
      | finishing       | attempt limit   | 3       | 1      |
      | committing      | attempt limit   | 3       | 1      |
