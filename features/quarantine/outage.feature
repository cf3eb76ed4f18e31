Feature: Outages of a shared dependency

  Jobs that fail because a dependency is down are not at fault. The fleet pauses, their attempts do
  not count, and consumption resumes when the dependency recovers.

  Scenario Outline: one failure and a failed probe of the <dependency> pause the fleet
    Given the messages M1 to M5
    And the <dependency> refuses connections
      | from  | committed of M1 |
      | until | paused          |
    When all messages are submitted
    Then M1 to M5 reach committed within 12s
    And the totals are
      | attempts started  | 6 |
      | attempts counted  | 0 |
      | completed         | 5 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 5 |
    And M2 has 2 attempts started
    And paused was reached with "<reason>"

    Examples:
      | dependency     | reason           |
      | partner        | external service |
      | document-store | document store   |

  Scenario Outline: all 200 jobs complete after an outage with 20 in flight
    Given the messages M1 to M200
    And 2 instances of the worker run
    And the concurrency is 10
    And the partner <outage>
      | from  | 20 completed |
      | until | paused       |
      | until | 10s          |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0   |
      | completed         | 200 |
      | quarantined       | 0   |
      | left in queue     | 0   |
      | dead letters      | 0   |
      | external requests | 200 |
    And paused was reached at least once

    Examples:
      | outage              |
      | refuses connections |
      | responds with 503   |

  Scenario: writes that get no response during an outage are quarantined, not retried
    Given the messages M1 to M200
    And 2 instances of the worker run
    And the concurrency is 10
    And the partner timeout is 2s
    And the partner drops all traffic
      | from  | 20 completed |
      | until | paused       |
    When all messages are submitted
    Then the totals are
      | completed + quarantined (outcome unknown) | 200     |
      | quarantined (outcome unknown)             | 1 to 22 |
      | quarantined (attempt limit)               | 0       |
      | left in queue                             | 0       |
      | dead letters                              | 0       |

  Scenario: rate limiting never counts as a failure
    Given the messages M1 to M200
    And 2 instances of the worker run
    And the concurrency is 10
    And the partner responds with 429
      | only           | POST /notifications |
      | one message in | 3                   |
      | from           | 20 completed        |
      | until          | 30 calls            |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0   |
      | completed         | 200 |
      | quarantined       | 0   |
      | left in queue     | 0   |
      | external requests | 200 |
    And released was reached at least once

  Scenario: one job that always gets 503 is quarantined without a pause
    Given the messages M1 to M5
    And the partner responds with 503
      | only | POST /notifications |
      | for  | M2                  |
    When all messages are submitted
    Then the totals are
      | attempts counted            | 3 |
      | completed                   | 4 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 4 |
    And M2 has 3 attempts started
    And M2 finished as quarantined
    And paused was reached 0 times

  @acceptance
  Scenario Outline: several jobs that fail against the <dependency> in a row pause the fleet
    Given the messages M1 to M5
    And the <dependency> responds with <code>
      | only  | <call> |
      | until | paused |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0 |
      | completed         | 5 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 5 |
    And paused was reached with "<reason>"

    Examples:
      | dependency     | code | call                     | reason           |
      | document-store | 500  | GET /documents/{message} | document store   |
      | partner        | 503  | POST /notifications      | external service |

  Scenario: messages stay in the queue until a long outage ends
    Given the messages M1 to M5
    And the partner refuses connections
      | from | committed of M1 |
    When all messages are submitted
    Then the totals are
      | attempts counted  | 0 |
      | completed         | 1 |
      | quarantined       | 0 |
      | left in queue     | 4 |
      | external requests | 1 |
    And consumption is "paused"
    And nothing happens during the next 20 calls of the worker
    When the partner recovers
    And consumption becomes "normal"
    Then the totals are
      | attempts counted  | 0 |
      | completed         | 5 |
      | left in queue     | 0 |
      | external requests | 5 |

  Scenario: the end of an outage does not end an operator's pause
    Given the message M1
    And the worker is held at processing of M1 once
    When M1 is submitted
    And M1 has reached processing
    And the operator runs pause
    And the partner refuses connections
    And the held worker resumes
    And M1 has reached released
    And the partner recovers
    Then the totals are
      | attempts started | 1 |
      | attempts counted | 0 |
      | completed        | 0 |
      | left in queue    | 1 |
    And consumption is "paused by an operator"
