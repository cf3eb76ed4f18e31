Feature: Broker outages

  Scenario Outline: the broker <outage>
    Given the messages M1 to M2
    And the broker <outage>
      | from  | finished of M1 |
      | until | 1s             |
    When all messages are submitted
    Then the totals are
      | completed     | 2 |
      | left in queue | 0 |

    Examples:
      | outage                                              |
      | refuses connections                                 |
      | resets connections                                  |
      | hangs                                               |
      | drops all traffic                                   |
      | responds with "NOT_FOUND"                           |
      | applies requests but drops the connection           |
      | applies requests but does not respond               |
      | applies requests but responds with "INTERNAL_ERROR" |

  Scenario: confirmed messages survive a broker freeze and crash
    Given the messages M1 to M4
    And the broker freezes
      | from  | finished of M1 |
      | until | 1s             |
    And the broker dies
      | from  | finished of M3 |
      | until | 1s             |
    And the worker is held at received of M1 once
    When all messages are submitted
    And the held worker resumes
    Then the totals are
      | completed     | 4 |
      | left in queue | 0 |
