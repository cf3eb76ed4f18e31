Feature: Job status

  The API reports the current state of a job, together with its text, quarantine label or error.

  Scenario: a completed job reports its full text and the client's metadata
    Given the message M1
    When M1 is submitted
    Then M1 finished as completed
    And the client state of M1 is "succeeded"
    And the client text of M1 equals the submitted content
    And the client sender of M1 is "rehearsal"

  Scenario: HTML and PDF documents yield only their text
    Given the messages M1 and M2
    And M1 is HTML
    And M2 is PDF
    When all messages are submitted
    Then the totals are
      | completed                    | 2 |
      | results with unexpected text | 0 |

  @always
  Scenario: a quarantined job reports its state and label
    Given the message M1
    And M1 is malformed
    And the attempt limit is 1
    When M1 is submitted
    Then M1 finished as quarantined
    And the client state of M1 is "quarantined"
    And the client label of M1 is "attempt limit"
    When a duplicate of M1 is put on the queue jobs-dead
    And the operator runs reconcile
    Then the totals are
      | failed       | 0 |
      | dead letters | 0 |
    And the client state of M1 is "quarantined"

  Scenario: a failed job reports its error
    Given the message M1
    And M1 is unsupported
    And the max receive count is 2
    When M1 is submitted
    Then the totals are
      | dead letters | 1 |
    When the operator runs reconcile
    Then the client state of M1 is "failed"
    And the client error of M1 is "2 attempts, the last: malformed document: there is no parser for `image/x-unknown`"

  Scenario: a job with several errors reports the last one
    Given the message M1
    And M1 is unsupported
    And the max receive count is 2
    And the worker is killed at started of M1 the 2nd time
    When M1 is submitted
    Then the totals are
      | dead letters | 1 |
    When the operator runs reconcile
    Then the client error of M1 is "2 attempts, the last: the worker crashed with only this message in flight"
