Feature: Replaying a quarantined job

  A replayed job can be quarantined again. It then gets a new record, and the old one is kept.

  Scenario: a job that is quarantined again after a replay keeps both records
    Given the messages M1 and M2
    And M2 is malformed
    And the attempt limit is 1
    And the quarantine capacity is 1
    When all messages are submitted
    Then M2 finished as quarantined
    When the operator runs cause "not yet known" for M2
    And the operator runs replay for M2
    And M2 has reached quarantined 2 times
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 2 |
      | completed                   | 1 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And the quarantine record count of M2 is 2
    And the stored failure count of M2 is 1
    And the operator may not run replay for M2

  Scenario: a replay does not repeat a confirmed write
    Given the message M1
    And the attempt limit is 1
    And the worker is killed at finishing of M1 once
    When M1 is submitted
    Then M1 finished as quarantined
    When the operator runs cause "the worker was killed by hand" for M1
    And the operator runs replay for M1
    Then the totals are
      | attempts started  | 2 |
      | completed         | 1 |
      | external requests | 1 |
