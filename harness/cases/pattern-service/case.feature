Feature: Your own service

  Scenario: no faults
    Given the messages M1 to M3
    When all messages are submitted
    Then the totals are
      | left in queue     | 0 |
      | external requests | 3 |

  Scenario: the service crashes and one request fails
    Given the messages M1 to M4
    And the worker gets error 503 at "POST /payments" of M4 once
    When M1 is submitted
    And M1 has reached paid
    And the bank is killed
    And M2 to M4 are submitted
    Then the totals are
      | left in queue     | 0 |
      | external requests | 4 |
    And the bank was killed 1 time
