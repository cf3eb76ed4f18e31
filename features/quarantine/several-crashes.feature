Feature: Several crashes in a short time

  If several jobs crash workers in a short time, the cause may be several poison messages or a
  broken dependency. The fleet pauses until it has probed every dependency.

  Background:
    Given the messages M1 to M5

  Scenario: two crashes do not pause the fleet
    Given the worker is killed at processing of M1 and M2 once
    When all messages are submitted
    Then the totals are
      | attempts started  | 7 |
      | attempts counted  | 2 |
      | completed         | 5 |
      | external requests | 5 |
    And paused was reached 0 times

  # The first three crashes trigger the probes. The fourth must not trigger them again.
  Scenario: the crashes count if all dependencies are healthy
    Given the worker is killed at processing of M1 to M4 once
    When all messages are submitted
    Then the totals are
      | attempts started  | 9 |
      | attempts counted  | 4 |
      | completed         | 5 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 5 |
    And paused was reached with "several crashes"
    And paused was reached once
    And consumption is "normal"

  Scenario Outline: the crashes do not count if the <dependency> is down
    Given the worker is killed at processing of M1, M2 and M3 once
    And the <dependency> responds with 503
      | only  | GET /healthz    |
      | until | crashes-excused |
    When all messages are submitted
    Then the totals are
      | attempts started  | 8 |
      | attempts counted  | 0 |
      | completed         | 5 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 5 |
    And paused was reached with "several crashes"
    And consumption is "normal"

    Examples:
      | dependency     |
      | partner        |
      | document-store |

  Scenario: crashes that are far apart do not pause the fleet
    Given the variable CRASH_WINDOW of the worker is "1ms"
    And the worker is killed at processing of M1, M2 and M3 once
    When all messages are submitted
    Then the totals are
      | attempts started | 8 |
      | attempts counted | 3 |
      | completed        | 5 |
    And paused was reached 0 times

  Scenario: crashes during writes pause the fleet, and no write is repeated
    Given the worker is killed at partner-sent of M1, M2 and M3 once
    When all messages are submitted
    Then the totals are
      | completed                     | 2 |
      | quarantined (outcome unknown) | 3 |
      | external requests             | 5 |
    And paused was reached with "several crashes"
