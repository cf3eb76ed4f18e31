Feature: Faults

  Scenario Outline: no job is lost while the database <outage>
    Given the messages M1 to M2
    And the worker is expected to crash
    When M1 is submitted
    And the system is idle
    And the database <outage>
    And M2 is submitted
    And 1 second passes
    And the database recovers
    Then M1 to M2 finished as booked
    And the totals are
      | entries | 2 |

    Examples:
      | outage               |
      | is read-only         |
      | resets connections   |
      | responds with "1205" |
