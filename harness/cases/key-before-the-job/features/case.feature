Feature: Storing the idempotency key before the job

  Scenario Outline: the API crashes after it commits the key, and the client retries (<variant>)
    Given the variant is <variant>
    And the messages M1 to M3
    And the api is killed at key-stored of M2 once
    When M1 is submitted
    And the client submits M2 until it gets a job ID
    And M3 is submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
