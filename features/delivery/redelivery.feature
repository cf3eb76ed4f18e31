Feature: Redelivery of a finished job

  Scenario: a crash between commit and delete does not repeat the job
    Given the messages M1 to M3
    And the worker is killed at committed of M2 the first time
    When all messages are submitted
    Then the totals are
      | attempts started  | 3 |
      | attempts counted  | 0 |
      | completed         | 3 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 3 |
    And M2 was received twice
    And M2 has 1 attempts started
    And M2 has 1 external requests
    And the state of M2 is "succeeded"
