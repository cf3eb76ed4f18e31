Feature: One poison message among five

  One worker processes five documents, one at a time. The third crashes the worker on every attempt.
  It must be quarantined at the attempt limit, and the others must complete without an operator.

  @acceptance
  Scenario Outline: a poison message is quarantined at the attempt limit
    Given the messages M1 to M5
    And M3 is poison
    And the attempt limit is <limit>
    When all messages are submitted
    Then the totals are
      | attempts started            | <started> |
      | attempts counted            | <limit>   |
      | completed                   | 4         |
      | quarantined (attempt limit) | 1         |
      | left in queue               | 0         |
      | dead letters                | 0         |
      | external requests           | 4         |
    And M3 was received <receives> times
    And paused was reached 0 times
    And the worker crashed <limit> times
    And M1, M2, M4 and M5 finished as completed
    And M3 finished as quarantined
    And the stored failure count of M3 is <limit>
    And the last stage of M3 is "processing"
    And the stored content of M3 equals the submitted content
    And the stored body of M3 equals the delivered body
    And the recorded attempt count of M3 is <receives>
    And the latest attempt number of M5 is 1

    Examples:
      | limit | started | receives |
      | 3     | 7       | 4        |
      | 5     | 9       | 6        |
      | 1     | 5       | 2        |

  Scenario: a harmless message is quarantined if its worker is killed on every attempt
    Given the messages M1 to M5
    And the worker is killed at processing of M3 every time
    When all messages are submitted
    Then the totals are
      | attempts started            | 7 |
      | attempts counted            | 3 |
      | completed                   | 4 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 4 |
    And M3 was received 4 times
    And the worker was killed 3 times
    And M4 and M5 finished as completed
