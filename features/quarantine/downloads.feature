Feature: Documents that cannot be downloaded

  A quarantine record normally holds a copy of the document. If the download itself is the problem,
  the job still gets its record, which says why the copy is missing.

  Scenario: a document that kills the worker during its download is not downloaded again
    Given the messages M1 to M5
    And the worker is killed at read of M3 every time
    When all messages are submitted
    Then the totals are
      | attempts started            | 7 |
      | completed                   | 4 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | dead letters                | 0 |
    And the worker was killed 3 times
    And the stored body of M3 equals the delivered body
    And the diagnostics of M3 is "the document `M3` was not copied: its last download ended in a crash"

  Scenario: a download that kills the worker during quarantine is not repeated
    Given the message M1
    And M1 is malformed
    And the attempt limit is 1
    And the worker is killed at read of M1 the 2nd time
    When M1 is submitted
    Then the totals are
      | attempts counted            | 1 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And M1 reached read twice
    And the diagnostics of M1 is "the document `M1` was not copied: its last download ended in a crash"

  Scenario: a download that kills the reconciler is not repeated
    Given the message M1
    And the max receive count is 1
    And the worker is killed at partner-sent of M1 once
    And the reconciler is killed after "GET /documents/{message}" of M1 every time
    When M1 is submitted
    And the reconciler is started
    And M1 has reached reconciled
    Then the totals are
      | quarantined (outcome unknown) | 1 |
      | dead letters                  | 0 |
      | external requests             | 1 |
    And the reconciler was killed once

  Scenario: a document that always gets 500 is quarantined without a copy
    Given the messages M1 to M3
    And the document-store responds with 500
      | only | GET /documents/{message} |
      | for  | M2                       |
    When all messages are submitted
    Then the totals are
      | attempts started            | 5 |
      | completed                   | 2 |
      | quarantined (attempt limit) | 1 |
      | dead letters                | 0 |
    And M2 was received 4 times

  Scenario: quarantine waits for the end of an outage of the document store
    Given the message M1
    And M1 is malformed
    And the attempt limit is 1
    And the document-store responds with 503
      | from  | released of M1 |
      | until | paused         |
    When M1 is submitted
    Then the totals are
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And paused was reached with "document store"
    And the stored content of M1 equals the submitted content

  Scenario: a document above the size limit fails and is not copied
    Given the message M1
    And the variable MAX_DOCUMENT_BYTES of the worker is "77"
    When M1 is submitted
    Then the totals are
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | external requests           | 0 |
    And the diagnostics of M1 is "the document `M1` was not copied: the document is larger than the limit of 77 bytes"

  Scenario: a document of exactly the maximum size completes
    Given the message M1
    And the variable MAX_DOCUMENT_BYTES of the worker is "78"
    When M1 is submitted
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
