Feature: A process waits for its database

  Whether the database was ill before it started, or ended its session while it stood still: it goes
  on by itself.

  Scenario Outline: the <process> starts while the database hangs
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
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
    And the <process> was started 2 times

    Examples:
      | process   |
      | worker    |
      | publisher |

  Scenario: the database ends the transaction of a publisher that stands still
    Given the message M1
    And the database timeout is 500ms
    And the publisher gets SIGSTOP at accepted of M1 once
    When M1 is submitted
    And M1 has passed accepted
    And the publisher sessions of M1 becomes "0"
    And the publisher goes on
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
    And M1 was sent 2 times
    And the publisher was started 1 time

  Scenario Outline: a commit that the database refuses for now with <code> is repeated
    Given the message M1
    And the worker is refused with <code> at committed of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started | 1 |
      | attempts counted | 0 |
      | completed        | 1 |
      | outside requests | 1 |
    And M1 passed committing 2 times
    And the worker was started 1 time
    And paused was passed 0 times

    Examples:
      | code  |
      | 40001 |
      | 53300 |
      | 57014 |

  # The restart takes every lock. One worker cannot report back before the other has looked at it.
  Scenario: a database that was restarted has killed nobody
    Given the messages M1 and M2
    And 2 instances of the worker run
    And the lease is 30s
    And the database has a server of its own
    And the worker gets SIGSTOP at processing of M1 once
    When M1 is submitted
    And M1 has passed processing
    And the database dies
      | until | 500ms |
    And the client submits M2 until it is told its job
    And M2 has passed committed
    Then the charges of M1 is still "0"
    When the worker goes on
    Then the totals are
      | attempts started | 2 |
      | attempts counted | 0 |
      | completed        | 2 |
      | outside requests | 2 |
    And charging was passed 0 times
    And the worker logged "reconnecting"

  Scenario Outline: the <process> gives up connections that have gone silent
    Given the message M1
    And the database timeout is 500ms
    And the database swallows everything
      | of    | <process>   |
      | only  | <statement> |
      | until | 2 calls     |
    When M1 is submitted
    Then M1 passes committed within 30s
    And the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
    And the <process> was started 1 time
    And the <process> logged "<complaint>"

    Examples:
      | process   | statement           | complaint              |
      | publisher | skip locked         | cannot read the outbox |
      | worker    | insert into results | cannot commit a result |
