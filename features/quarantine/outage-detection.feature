Feature: Detecting an outage

  The service declares an outage if three different jobs fail against the same dependency with no
  success in between. One failure is enough if a health probe also fails.

  Scenario: two jobs that fail together are not an outage
    Given the messages M1 and M2
    And the concurrency is 2
    And M1 and M2 wait for each other at processing
    And the worker gets error 503 at partner-sending of M1 and M2 once
    When all messages are submitted
    Then the totals are
      | attempts started  | 4 |
      | attempts counted  | 2 |
      | completed         | 2 |
      | quarantined       | 0 |
      | external requests | 2 |
    And paused was reached 0 times

  Scenario: three jobs that fail together are an outage
    Given the messages M1 to M3
    And the concurrency is 3
    And M1 to M3 wait for each other at processing
    And the partner responds with 503
      | only  | POST /notifications |
      | until | paused              |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0 |
      | completed         | 3 |
      | quarantined       | 0 |
      | external requests | 3 |
    And paused was reached with "external service"

  Scenario Outline: failures at <stage> with successes in between are not an outage
    Given the messages M1 to M5
    And the worker gets error 503 at <stage> of M1, M3 and M5 once
    When all messages are submitted
    Then the totals are
      | attempts started  | 8 |
      | attempts counted  | 3 |
      | completed         | 5 |
      | external requests | 5 |
    And paused was reached 0 times

    Examples:
      | stage           |
      | partner-sending |
      | read            |

  Scenario: one job that fails repeatedly is not an outage
    Given the message M1
    And the partner responds with 503
      | only | POST /notifications |
    When M1 is submitted
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | external requests           | 0 |
    And partner-sending was reached 3 times
    And paused was reached 0 times

  Scenario: failures against different dependencies do not add up
    Given the messages M1 to M3
    And the concurrency is 3
    And M1 waits at started until M2 has reached released
    And M3 waits at started until M2 has reached released
    And the worker gets error 500 at read of M2 once
    And the worker gets error 503 at partner-sending of M1 and M3 once
    When all messages are submitted
    Then the totals are
      | attempts started  | 6 |
      | attempts counted  | 3 |
      | completed         | 3 |
      | external requests | 3 |
    And paused was reached 0 times

  @always
  Scenario: malformed documents are not an outage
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

  Scenario Outline: a probe at the attempt limit detects that the <dependency> is down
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
      | attempts started  | 4 |
      | attempts counted  | 0 |
      | completed         | 1 |
      | quarantined       | 0 |
      | external requests | 1 |
    And paused was reached with "<reason>"

    Examples:
      | dependency     | call                     | reason           |
      | partner        | POST /notifications      | external service |
      | document-store | GET /documents/{message} | document store   |

  Scenario: an outage does not excuse earlier or unrelated failures
    Given the messages M1 to M5
    And M5 is malformed
    # Otherwise, M2 could fail a second time before M4 is in the queue.
    And M2 waits at started until M3 and M4 have reached accepted
    And the worker gets error 503 at partner-sending of M1 once
    And the partner responds with 503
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
    And the failure count of M1 is 1
    And the failure count of M5 is 3
    And paused was reached with "external service"

  Scenario: a partner that never responds is an outage
    Given the messages M1 to M5
    And the partner timeout is 1s
    And the partner drops all traffic
      | until | paused |
    When all messages are submitted
    Then the totals are
      | completed                     | 4 |
      | quarantined (outcome unknown) | 1 |
      | left in queue                 | 0 |
      | external requests             | 4 |
    And paused was reached with "external service"

  Scenario Outline: a document store that <outage> is an outage, and no attempt counts
    Given the message M1
    And the variable DOCUMENT_TIMEOUT of the worker is "1s"
    And the variable PROBE_TIMEOUT of the worker is "500ms"
    And the attempt limit is 1
    And the document-store <outage>
      | until | paused |
    When M1 is submitted
    And M1 has reached released
    Then the failure count of M1 is still "0"
    And the totals are
      | attempts counted | 0 |
      | completed        | 1 |
    And paused was reached with "document store"

    Examples:
      | outage             |
      | resets connections |
      | drops all traffic  |
