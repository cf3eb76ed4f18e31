Feature: Moving a message to quarantine

  The worker commits exactly one quarantine record before it deletes the message. If it cannot write
  the record, consumption stops and no message is lost.

  Background:
    Given the messages M1 to M5
    And M2 is malformed

  Scenario: consumption stops if quarantine rejects writes
    Given consumption is expected to stop
    And the database responds with "53100"
      | only | insert into quarantine |
    When all messages are submitted
    Then the totals are
      | quarantined               | 0 |
      | completed + left in queue | 5 |
      | dead letters              | 0 |
    And consumption is "stopped"
    And stopped was reached with "quarantine refuses writes"
    And M2 never reached deleted
    When the database recovers
    And the operator runs resume
    Then the totals are
      | quarantined (attempt limit) | 1 |
      | completed                   | 4 |
      | left in queue               | 0 |

  Scenario: quarantine is retried if the document cannot be read
    Given the attempt limit is 1
    And the retry backoff is 1s
    And the document-store responds with 503
      | only  | GET /documents/{message} |
      | for   | M2                       |
      | from  | released of M2           |
      | until | 1 call                   |
    When all messages are submitted
    Then the totals are
      | attempts started            | 5 |
      | quarantined (attempt limit) | 1 |
      | completed                   | 4 |
      | left in queue               | 0 |
    And M2 reached received no sooner than 900ms after released
    And M2 reached released twice
    And the stored content of M2 equals the submitted content

  Scenario: a crash just after the record is committed leaves one record
    Given the worker is killed at quarantined of M2 once
    When all messages are submitted
    Then the totals are
      | quarantined (attempt limit) | 1 |
      | quarantined                 | 1 |
      | completed                   | 4 |
      | left in queue               | 0 |
    And M2 has 3 attempts started
    And M2 was received 5 times
    And quarantined was reached once

  Scenario: three failed deletes after the record is committed leave one record
    Given the visibility timeout is 1
    And the worker gets error InternalError at deleted of M2 the first 3 times
    When all messages are submitted
    Then the totals are
      | quarantined (attempt limit) | 1 |
      | quarantined                 | 1 |
      | completed                   | 4 |
      | left in queue               | 0 |
    And M2 has 3 attempts started
    And M2 was received at least 7 times
    And quarantined was reached once

  Scenario: a full quarantine stops consumption until an operator resumes it
    Given M4 is malformed
    And the quarantine capacity is 1
    And consumption is expected to stop
    When all messages are submitted
    Then the totals are
      | quarantined               | 1 |
      | completed + left in queue | 4 |
      | dead letters              | 0 |
    And consumption is "stopped"
    And stopped was reached with "quarantine full"
    When the operator runs resolve "done" for M2
    Then consumption is "stopped"
    When the operator runs resume
    Then the totals are
      | quarantined (attempt limit) | 2 |
      | completed                   | 3 |
      | left in queue               | 0 |
    And M2 and M4 finished as quarantined
    And the worker was started once
    And consumption is "normal"
