Feature: Two consumer groups on one stream

  Scenario: each group finishes every job (fixed)
    Given the messages M1 to M3
    When all messages are submitted
    Then M1 to M3 finished as billed
    And M1 to M3 finished as audited

  Scenario Outline: the second subscriber crashes before its write (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the auditor is killed at auditing of M2 once
    When all messages are submitted
    Then M1 to M3 finished as billed

    Examples:
      | variant |
      | broken  |
      | fixed   |

  Scenario: each subscriber repeats its write after a crash (fixed)
    Given the messages M1 to M3
    And the biller is killed at billed of M2 once
    And the auditor is killed at audited of M2 once
    When all messages are submitted
    Then M2 was received 4 times
    And M2 finished as audited
