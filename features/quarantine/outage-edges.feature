Feature: What is an outage and what is none

  Different messages must fail against the same dependency, with no success there in between.

  Scenario: two messages that fail together are no outage
    Given the messages M1 and M2
    And the concurrency is 2
    And M1 and M2 wait for each other at processing
    And the worker gets error 503 at outside-asked of M1 and M2 once
    When all messages are submitted
    Then the totals are
      | attempts started | 4 |
      | attempts counted | 2 |
      | completed        | 2 |
      | quarantined      | 0 |
      | outside requests | 2 |
    And paused was reached 0 times

  Scenario: three messages that fail together are one
    Given the messages M1 to M3
    And the concurrency is 3
    And M1 to M3 wait for each other at processing
    And the outside responds with 503
      | only  | POST /notifications |
      | until | paused              |
    When all messages are submitted
    Then the totals are
      | attempts counted | 0 |
      | completed        | 3 |
      | quarantined      | 0 |
      | outside requests | 3 |
    And paused was reached with "outside service"

  Scenario Outline: failures at <stage> with successes in between are none
    Given the messages M1 to M5
    And the worker gets error 503 at <stage> of M1, M3 and M5 once
    When all messages are submitted
    Then the totals are
      | attempts started | 8 |
      | attempts counted | 3 |
      | completed        | 5 |
      | outside requests | 5 |
    And paused was reached 0 times

    Examples:
      | stage         |
      | outside-asked |
      | read          |

  Scenario: one message that fails again and again is none
    Given the message M1
    And the outside responds with 503
      | only | POST /notifications |
    When M1 is submitted
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | outside requests            | 0 |
    And outside-asked was reached 3 times
    And paused was reached 0 times

  Scenario: failures against two dependencies do not add up
    Given the messages M1 to M3
    And the concurrency is 3
    And M1 waits at started until M2 has reached released
    And M3 waits at started until M2 has reached released
    And the worker gets error 500 at read of M2 once
    And the worker gets error 503 at outside-asked of M1 and M3 once
    When all messages are submitted
    Then the totals are
      | attempts started | 6 |
      | attempts counted | 3 |
      | completed        | 3 |
      | outside requests | 3 |
    And paused was reached 0 times

  @always
  Scenario: documents that no parser reads are no outage
    Given the messages M1 to M4
    And M1 to M4 are malformed
    And the attempt limit is 1
    And the concurrency is 4
    And M1 to M4 wait for each other at processing
    When all messages are submitted
    Then the totals are
      | attempts counted            | 4 |
      | quarantined (attempt limit) | 4 |
      | left in queue               | 0 |
    And paused was reached 0 times

  Scenario Outline: at the limit an ill <dependency> is found out before anything is given up
    Given the message M1
    And the <dependency> responds with 503
      | only  | <call>  |
      | until | 3 calls |
    And the <dependency> responds with 503
      | only  | GET /healthz            |
      | from  | released of M1, 3 times |
      | until | paused                  |
    When M1 is submitted
    Then the totals are
      | attempts started | 4 |
      | attempts counted | 0 |
      | completed        | 1 |
      | quarantined      | 0 |
      | outside requests | 1 |
    And paused was reached with "<reason>"

    Examples:
      | dependency     | call                     | reason          |
      | outside        | POST /notifications      | outside service |
      | document-store | GET /documents/{message} | document store  |

  Scenario Outline: what the <dependency> refuses is no outage
    Given the messages M1 to M3
    And the attempt limit is 1
    And the concurrency is 3
    And M1 to M3 wait for each other at started
    And the <dependency> responds with 404
      | only  | <call>  |
      | until | 3 calls |
    When all messages are submitted
    Then the totals are
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 3 |
      | left in queue               | 0 |
      | outside requests            | 0 |
    And paused was reached 0 times

    Examples:
      | dependency     | call                     |
      | outside        | POST /notifications      |
      | document-store | GET /documents/{message} |

  Scenario: an outage takes back nothing that was there before it, and nothing else
    Given the messages M1 to M5
    And M5 is malformed
    # Or M2 could fail a second time before M4 is in the queue.
    And M2 waits at started until M3 and M4 have reached accepted
    And the worker gets error 503 at outside-asked of M1 once
    And the outside responds with 503
      | only  | POST /notifications |
      | from  | committed of M1     |
      | until | paused              |
    When M1 is submitted
    Then M1 finished as completed
    When M5 is submitted
    Then M5 finished as quarantined
    When M2 to M4 are submitted
    Then the totals are
      | attempts started            | 11 |
      | attempts counted            | 4  |
      | completed                   | 4  |
      | quarantined (attempt limit) | 1  |
      | left in queue               | 0  |
    And the charges of M1 is 1
    And the charges of M5 is 3
    And paused was reached with "outside service"

  Scenario: what is never answered may be an outage
    Given the messages M1 to M5
    And the outside timeout is 1s
    And the outside drops all traffic
      | until | paused |
    When all messages are submitted
    Then the totals are
      | completed                     | 4 |
      | quarantined (outcome unknown) | 1 |
      | left in queue                 | 0 |
      | outside requests              | 4 |
    And paused was reached with "outside service"

  Scenario Outline: a document store that <outage> is ill, and no document is to blame
    Given the message M1
    And the variable DOCUMENT_TIMEOUT of the worker is "1s"
    And the variable PROBE_TIMEOUT of the worker is "500ms"
    And the attempt limit is 1
    And the document-store <outage>
      | until | paused |
    When M1 is submitted
    And M1 has reached released
    Then the charges of M1 is still "0"
    And the totals are
      | attempts counted | 0 |
      | completed        | 1 |
    And paused was reached with "document store"

    Examples:
      | outage             |
      | resets connections |
      | drops all traffic  |
