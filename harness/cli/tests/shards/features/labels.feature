Feature: Labels

  Scenario Outline: the worker is killed <moment>
    Given the messages M1 to M2
    And the worker is killed <moment> of M1 once
    When all messages are submitted
    Then the totals are
      | labeled       | 2 |
      | left in queue | 0 |

    Examples:
      | moment                 |
      | before "POST /labels"  |
      | after "POST /labels"   |
      | before "DeleteMessage" |
      | after "DeleteMessage"  |
