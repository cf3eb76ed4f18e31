Feature: Batch deletes

  Scenario Outline: the queue rejects one entry of the batch (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the worker has its batch entry rejected with InternalError at deleted of M2 once
    When all messages are submitted
    Then the totals are
      | completed         | 3 |
      | left in queue     | 0 |
      | external requests | 3 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
