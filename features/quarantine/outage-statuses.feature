Feature: Outages with any status

  A dependency that is down rarely says so with 503. Its gateway responds with 502, an expired
  credential gives 403, and an exhausted quota gives 429. The fleet pauses in each case.

  Scenario Outline: a partner whose gateway responds with <code> pauses the fleet
    Given the messages M1 to M10
    And the partner responds with <code>
    When all messages are submitted
    Then the totals are
      | attempts started | 1  |
      | attempts counted | 0  |
      | quarantined      | 0  |
      | left in queue    | 10 |
    And consumption is "paused"
    When the partner recovers
    And consumption becomes "normal"
    Then the totals are
      | completed                     | <completed> |
      | quarantined (outcome unknown) | <unknown>   |
      | left in queue                 | 0           |
      | external requests             | <completed> |

    Examples:
      | code | completed | unknown |
      | 403  | 10        | 0       |
      | 502  | 9         | 1       |

  # The backoff keeps M1 from failing again before M3 has been tried.
  Scenario Outline: three jobs that get <code> from the <dependency> pause the fleet
    Given the messages M1 to M3
    And the retry backoff is 3s
    And the <dependency> responds with <code>
      | only  | <call>  |
      | until | 3 calls |
    When all messages are submitted
    Then the totals are
      | attempts started  | 6 |
      | attempts counted  | 0 |
      | completed         | 3 |
      | left in queue     | 0 |
      | external requests | 3 |
    And paused was reached with "<reason>"

    Examples:
      | dependency     | code | call                     | reason           |
      | partner        | 403  | POST /notifications      | external service |
      | partner        | 429  | POST /notifications      | external service |
      | document-store | 404  | GET /documents/{message} | document store   |
      | document-store | 429  | GET /documents/{message} | document store   |

  Scenario: three unknown outcomes pause the fleet, and none is repeated
    Given the messages M1 to M5
    And the partner applies requests but responds with 500
      | only  | POST /notifications |
      | until | 3 calls             |
    When all messages are submitted
    Then the totals are
      | attempts started              | 5 |
      | completed                     | 2 |
      | quarantined (outcome unknown) | 3 |
      | left in queue                 | 0 |
      | external requests             | 5 |
    And paused was reached with "external service"

  # Each pause ends, because the probe succeeds, and the next write has an unknown outcome again.
  Scenario: the brake ends an outage that the health probe does not show
    Given the messages M1 to M20
    And the quarantine threshold is 20
    And consumption is expected to stop
    And the partner responds with 502
      | only  | POST /notifications |
      | until | stopped             |
    When all messages are submitted
    Then the totals are
      | quarantined (outcome unknown) | 10 |
      | left in queue                 | 10 |
    And stopped was reached with "quarantine rate too high"
