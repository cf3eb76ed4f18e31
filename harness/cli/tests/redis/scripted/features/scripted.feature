Feature: A queue that only scripts touch

  Scenario: a worker dies with a message in hand (mended)
    Given the messages M1 to M3
    And the worker is killed before "POST /charges" of M2 once
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
    And M2 was received 2 times

  Scenario: the totals are right, and the acknowledgement is early (broken)
    Given the messages M1 to M3
    And the variant is broken
    When all messages are submitted
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |
