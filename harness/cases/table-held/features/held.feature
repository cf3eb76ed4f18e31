Feature: Claiming a row with an open transaction

  Scenario Outline: the worker crashes during a job (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker is killed before "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 3 |
      | left in queue     | 0 |
      | external requests | 3 |

    Examples:
      | variant |
      | broken  |
      | fixed   |

  Scenario: two workers share the jobs (fixed)
    Given 2 instances of the worker run
    And the messages M1 to M10
    When all messages are submitted
    Then M1 was received 1 time
    And the totals are
      | completed         | 10 |
      | left in queue     | 0  |
      | external requests | 10 |

  Scenario: the job of a crashed worker is redelivered (fixed)
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M2 once
    When all messages are submitted
    Then M2 was received 2 times
    And M1 was received 1 time
