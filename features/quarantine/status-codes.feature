Feature: HTTP status codes from dependencies

  The status code decides whether a request succeeded, can be retried, or has an unknown outcome.

  Scenario Outline: <code> from the partner counts as a failure and is retried
    Given the message M1
    And the partner responds with <code>
      | only | POST /notifications |
    When M1 is submitted
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | completed                   | 0 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 0 |
    And partner-sending was reached 3 times
    And paused was reached 0 times

    Examples:
      | code |
      | 400  |
      | 403  |
      | 404  |
      | 408  |
      | 409  |
      | 422  |
      | 428  |
      | 430  |
      | 499  |

  Scenario Outline: <code> from the partner is an unknown outcome and is not retried
    Given the message M1
    And the partner responds with <code>
      | only | POST /notifications |
    When M1 is submitted
    Then the totals are
      | attempts started              | 1 |
      | completed                     | 0 |
      | quarantined (outcome unknown) | 1 |
      | left in queue                 | 0 |
      | external requests             | 0 |
    And partner-sending was reached once

    Examples:
      | code |
      | 300  |
      | 302  |
      | 307  |
      | 399  |
      | 500  |
      | 501  |
      | 502  |
      | 504  |
      | 505  |
      | 599  |

  @always
  Scenario Outline: <code> from the partner completes the job
    Given the message M1
    And the partner applies requests but responds with <code>
      | only | POST /notifications |
    When M1 is submitted
    Then the totals are
      | attempts started  | 1 |
      | completed         | 1 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 1 |

    Examples:
      | code |
      | 200  |
      | 201  |
      | 204  |
      | 299  |

  Scenario: a write with no response is not retried in the background
    Given the message M1
    And the partner applies requests but drops the connection
      | only  | POST /notifications |
      | until | 1 call              |
    When M1 is submitted
    Then the totals are
      | quarantined (outcome unknown) | 1 |
      | external requests             | 1 |
    And nothing happens during the next 7 calls of the worker
    And M1 has 1 external requests

  Scenario: 429 from the document store does not count as a failure
    Given the messages M1 and M2
    And the worker gets error 429 at read of M1 the first 4 times
    When all messages are submitted
    Then the totals are
      | attempts started | 6 |
      | attempts counted | 0 |
      | completed        | 2 |
      | quarantined      | 0 |
      | left in queue    | 0 |
    And paused was reached 0 times

  Scenario Outline: <code> from the document store counts as a failure, not an outage
    Given the message M1
    And the document-store responds with <code>
      | only  | GET /documents/{message} |
      | until | 3 calls                  |
    When M1 is submitted
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 0 |
    And paused was reached 0 times
    And the stored content of M1 equals the submitted content

    Examples:
      | code |
      | 403  |
      | 404  |
