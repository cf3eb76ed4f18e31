Feature: Orders that are known only by their numbers

  Scenario: without a crash, each notice is sent once
    Given the messages M1 to M3
    When all messages are submitted
    Then M1 to M3 finished as completed
    And the totals are
      | external requests | 6 |

  Scenario: after a crash, the notices are sent again
    Given the messages M1 to M3
    And the worker is killed at acknowledging of M2 once
    When all messages are submitted
    Then M2 was received 2 times
