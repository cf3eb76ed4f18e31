Feature: A broker without a proxy

  Scenario Outline: every message is processed after a crash (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker is killed before "insert into results" of M2 once
    When all messages are submitted
    Then the totals are
      | completed | 3 |

    Examples:
      | variant |
      | broken  |
      | fixed   |

  Scenario: receives cannot be counted without a proxy
    Given the messages M1 to M3
    When all messages are submitted
    Then M1 was received 0 times
