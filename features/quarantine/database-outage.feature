Feature: Database outages

  No message is processed until its attempt is recorded. While the database is unavailable, each
  worker waits, and it resumes automatically afterward.

  Background:
    Given the messages M1 to M50
    And the concurrency is 5
    And the database timeout is 2s

  # The outage must have no visible effect.
  @always
  Scenario: all jobs complete after the database freezes at the first receive
    Given the database has a dedicated server
    And the system is running
    When the worker is stopped
    And all messages are submitted
    And M1 to M50 have reached accepted
    And the database freezes
      | from  | received |
      | until | 3s       |
    And the worker is started
    Then the totals are
      | attempts counted  | 0  |
      | completed         | 50 |
      | quarantined       | 0  |
      | left in queue     | 0  |
      | dead letters      | 0  |
      | external requests | 50 |

  Scenario: all jobs complete after the database is temporarily read-only
    Given the system is running
    When the worker is stopped
    And all messages are submitted
    And M1 to M50 have reached accepted
    And the database is read-only
      | of    | worker   |
      | from  | received |
      | until | 20 calls |
    And the worker is started
    Then the totals are
      | attempts counted  | 0  |
      | completed         | 50 |
      | quarantined       | 0  |
      | left in queue     | 0  |
      | dead letters      | 0  |
      | external requests | 50 |
    And the worker logged "trying again"

  # The outage must have no visible effect.
  @always
  Scenario: all jobs complete after the database crashes and recovers
    Given the database has a dedicated server
    And the system is running
    When the worker is stopped
    And all messages are submitted
    And M1 to M50 have reached marked
    And the database crashes
      | from  | committed, 10 times |
      | until | 1s                  |
    And the worker is started
    Then the totals are
      | completed         | 50 |
      | quarantined       | 0  |
      | left in queue     | 0  |
      | external requests | 50 |
    And the worker was started twice
