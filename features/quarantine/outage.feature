Feature: A shared outage is nobody's failure

  A dependency is ill and several messages fail against it. None of them is to blame: the fleet
  pauses, nothing counts, and consumption goes on by itself.

  Scenario Outline: at concurrency one, a failed health probe of the <dependency> confirms the first failure
    Given the messages M1 to M5
    And the <dependency> refuses connections
      | from  | committed of M1 |
      | until | paused          |
    When all messages are submitted
    Then M1 to M5 reach committed within 12s
    And the totals are
      | attempts started | 6 |
      | attempts counted | 0 |
      | completed        | 5 |
      | quarantined      | 0 |
      | left in queue    | 0 |
      | outside requests | 5 |
    And M2 has 2 attempts started
    And paused was reached with "<reason>"

    Examples:
      | dependency     | reason          |
      | outside        | outside service |
      | document-store | document store  |

  Scenario Outline: an outage in the middle of 200 messages, 20 in hand
    Given the messages M1 to M200
    And 2 instances of the worker run
    And the concurrency is 10
    And the outside <outage>
      | from  | 20 completed |
      | until | paused       |
      | until | 10s          |
    When all messages are submitted
    Then the totals are
      | attempts counted | 0   |
      | completed        | 200 |
      | quarantined      | 0   |
      | left in queue    | 0   |
      | dead letters     | 0   |
      | outside requests | 200 |
    And paused was reached at least 1 time

    Examples:
      | outage              |
      | refuses connections |
      | responds with 503   |

  Scenario: what was sent and never answered is unknown, and is not sent again
    Given the messages M1 to M200
    And 2 instances of the worker run
    And the concurrency is 10
    And the outside timeout is 2s
    And the outside drops all traffic
      | from  | 20 completed |
      | until | paused       |
    When all messages are submitted
    Then the totals are
      | completed + quarantined (outcome unknown) | 200        |
      | quarantined (outcome unknown)             | 1 to 22    |
      | quarantined (attempt limit)               | 0          |
      | left in queue                             | 0          |
      | dead letters                              | 0          |

  Scenario: throttling is nobody's failure and no outage
    Given the messages M1 to M200
    And 2 instances of the worker run
    And the concurrency is 10
    And the outside responds with 429
      | only           | POST /notifications |
      | one message in | 3                   |
      | from           | 20 completed        |
      | until          | 30 calls            |
    When all messages are submitted
    Then the totals are
      | attempts counted | 0   |
      | completed        | 200 |
      | quarantined      | 0   |
      | left in queue    | 0   |
      | outside requests | 200 |
    And paused was reached 0 times
    And released was reached at least 1 time

  Scenario: one message that fails against a dependency is no outage
    Given the messages M1 to M5
    And the outside responds with 503
      | only | POST /notifications |
      | for  | M2                  |
    When all messages are submitted
    Then the totals are
      | attempts counted            | 3 |
      | completed                   | 4 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | outside requests            | 4 |
    And M2 has 3 attempts started
    And M2 finished as quarantined
    And paused was reached 0 times

  Scenario Outline: several different messages failing against the <dependency> close together are one
    Given the messages M1 to M5
    And the <dependency> responds with <code>
      | only  | <call> |
      | until | paused |
    When all messages are submitted
    Then the totals are
      | attempts counted | 0 |
      | completed        | 5 |
      | quarantined      | 0 |
      | left in queue    | 0 |
      | outside requests | 5 |
    And paused was reached with "<reason>"

    Examples:
      | dependency     | code | call                     | reason          |
      | document-store | 500  | GET /documents/{message} | document store  |
      | outside        | 503  | POST /notifications      | outside service |

  Scenario: an outage that lasts leaves the rest in the queue
    Given the messages M1 to M5
    And the outside refuses connections
      | from | committed of M1 |
    When all messages are submitted
    Then the totals are
      | attempts counted | 0 |
      | completed        | 1 |
      | quarantined      | 0 |
      | left in queue    | 4 |
      | outside requests | 1 |
    And consumption is "paused"
    And nothing happens during the next 20 calls of the worker
    When the outside recovers
    And consumption becomes "normal"
    Then the totals are
      | attempts counted | 0 |
      | completed        | 5 |
      | left in queue    | 0 |
      | outside requests | 5 |

  Scenario: an outage that comes and goes does not end a person's pause
    Given the message M1
    And the worker is held at processing of M1 once
    When M1 is submitted
    And M1 has reached processing
    And the operator runs pause
    And the outside refuses connections
    And the held worker resumes
    And M1 has reached released
    And the outside recovers
    Then the totals are
      | attempts started | 1 |
      | attempts counted | 0 |
      | completed        | 0 |
      | left in queue    | 1 |
    And consumption is "paused by an operator"
