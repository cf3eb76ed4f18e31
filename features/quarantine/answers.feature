Feature: What an answer of the outside service means

  Scenario Outline: <code> says that nothing was performed, and whose fault it is
    Given the message M1
    And the outside responds with <code>
      | only | POST /notifications |
    When M1 is submitted
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | completed                   | 0 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | outside requests            | 0 |
    And outside-asked was reached 3 times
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

  Scenario Outline: <code> says nothing about the write, and it is not repeated
    Given the message M1
    And the outside responds with <code>
      | only | POST /notifications |
    When M1 is submitted
    Then the totals are
      | attempts started              | 1 |
      | completed                     | 0 |
      | quarantined (outcome unknown) | 1 |
      | left in queue                 | 0 |
      | outside requests              | 0 |
    And outside-asked was reached 1 time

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
  Scenario Outline: <code> is a success
    Given the message M1
    And the outside applies requests but responds with <code>
      | only | POST /notifications |
    When M1 is submitted
    Then the totals are
      | attempts started | 1 |
      | completed        | 1 |
      | quarantined      | 0 |
      | left in queue    | 0 |
      | outside requests | 1 |

    Examples:
      | code |
      | 200  |
      | 201  |
      | 204  |
      | 299  |

  Scenario: a write without an answer is not repeated in the background
    Given the message M1
    And the outside applies requests but drops the connection
      | only  | POST /notifications |
      | until | 1 call              |
    When M1 is submitted
    Then the totals are
      | quarantined (outcome unknown) | 1 |
      | outside requests              | 1 |
    And nothing happens during the next 7 calls of the worker
    And M1 has 1 outside requests

  Scenario: a store that asks for patience counts against nobody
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

  Scenario Outline: <code> of the document store is the document's own failure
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
      | outside requests            | 0 |
    And paused was reached 0 times
    And the stored content of M1 equals the submitted content

    Examples:
      | code |
      | 403  |
      | 404  |
