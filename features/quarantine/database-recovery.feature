Feature: Recovering from database errors

  A process recovers without a restart if the database is unavailable at startup, ends its session,
  or returns a transient error.

  Scenario Outline: the <process> waits if the database hangs at startup
    Given the message M1
    And the database timeout is 500ms
    And the system is running
    When the <process> is stopped
    And M1 is submitted
    And the database hangs
      | of    | <process> |
      | until | 2 calls   |
    And the <process> is started
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And the <process> was started twice

    Examples:
      | process   |
      | worker    |
      | publisher |

  Scenario: a suspended publisher recovers after the database ends its transaction
    Given the message M1
    And the database timeout is 500ms
    And the publisher gets SIGSTOP at accepted of M1 once
    When M1 is submitted
    And M1 has reached accepted
    And the publisher session count of M1 becomes "0"
    And the publisher resumes
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And M1 was sent twice
    And the publisher was started once

  Scenario Outline: a commit that fails with the transient error <code> is retried
    Given the message M1
    And the worker gets error <code> at committed of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started  | 1 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | external requests | 1 |
    And M1 reached committing twice
    And the worker was started once
    And paused was reached 0 times

    Examples:
      | code  |
      | 40001 |
      | 53300 |
      | 57014 |

  # The restart releases every lock. The suspended worker cannot reconnect before the other one
  # checks whether it is alive.
  Scenario: a database restart does not count as a worker crash
    Given the messages M1 and M2
    And 2 instances of the worker run
    And the lease is 30s
    And the database has a dedicated server
    And the worker gets SIGSTOP at processing of M1 once
    When M1 is submitted
    And M1 has reached processing
    And the database crashes
      | until | 500ms |
    And the client submits M2 until it gets a job ID
    And M2 has reached committed
    Then the failure count of M1 is still "0"
    When the worker resumes
    Then the totals are
      | attempts started  | 2 |
      | attempts counted  | 0 |
      | completed         | 2 |
      | external requests | 2 |
    And attributing-crash was reached 0 times
    And the worker logged "reconnecting"

  Scenario Outline: the <process> replaces database connections that stop responding
    Given the message M1
    And the database timeout is 500ms
    And the database drops all traffic
      | of    | <process>   |
      | only  | <statement> |
      | until | 2 calls     |
    When M1 is submitted
    Then M1 reaches committed within 30s
    And the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
    And the <process> was started once
    And the <process> logged "<error>"

    Examples:
      | process   | statement           | error                  |
      | publisher | skip locked         | cannot read the outbox |
      | worker    | insert into results | cannot commit a result |
