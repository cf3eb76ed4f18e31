Feature: Rejected batches

  The queue can reject a whole batch because of one bad row. The publisher halves the batch until it
  has isolated that row, and sends all the others.

  Scenario Outline: only the bad row is unsendable if the queue rejects its <scope> with <code>
    Given the messages M1 to M5
    And the publish batch size is 5
    And the system is running
    When the publisher is stopped
    And all messages are submitted
    And the publisher <fault> <code> at accepted of M3 every time
    And the publisher is started
    Then the unsendable row count of M3 becomes "1" within 8s
    And the totals are
      | attempts started  | 4 |
      | completed         | 4 |
      | unsendable        | 1 |
      | left in queue     | 0 |
      | external requests | 4 |
    And M1, M2, M4 and M5 were sent once
    And M3 was sent 0 times
    And M3 reached sending <tries> times
    And the client state of M3 is "pending"

    Examples:
      | scope | fault                             | code                   | tries      |
      | batch | gets error                        | InvalidMessageContents | at least 3 |
      | batch | gets error                        | BatchRequestTooLong    | at least 3 |
      | entry | has its batch entry rejected with | InvalidMessageContents | 3          |
