Feature: arq

  Scenario: five jobs complete
    Given the messages M1 to M5
    When all messages are submitted
    Then the totals are
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |

  # Use one job only: arq reruns every unfinished job after a crash, which could duplicate writes.
  Scenario: a job runs again after its worker crashes
    Given the message M1
    And the worker is killed before "POST /charges" of M1 once
    When M1 is submitted
    Then the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was received 2 times
