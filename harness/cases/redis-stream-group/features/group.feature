Feature: A stream with a consumer group

  Scenario Outline: the worker crashes with a message in flight (<variant>)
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

  Scenario: the message of a crashed worker is redelivered (fixed)
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M2 once
    When all messages are submitted
    Then M2 was received 2 times
    And M1 was received 1 time

  Scenario: the reply to the acknowledgement is lost (fixed)
    Given the messages M1 to M3
    And the worker loses the reply at removed of M1 once
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |

  Scenario: acknowledged writes survive a server crash (fixed)
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M2 once
    And the redis dies
      | from  | finished of M1 |
      | until | 500ms          |
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
