Feature: Order within a message group

  Scenario Outline: later messages wait for a failed one (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker gets error 503 at charging of M1 once
    When the worker is stopped
    And all messages are submitted
    And M1 to M3 have reached accepted
    And the worker is started
    Then the totals are
      | completed | 3 |

    Examples:
      | variant |
      | broken  |
      | fixed   |

  Scenario: a step ends the delay of a message
    Given the delay is 900
    And the messages M1 to M2
    When all messages are submitted
    And the delay of M1 expires
    And the delay of M2 expires
    Then the totals are
      | completed | 2 |
