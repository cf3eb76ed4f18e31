Feature: Several messages kill workers close together

  That may be poison several times, or a dependency that takes workers down with it. Consumption pauses
  until every dependency was probed.

  Background:
    Given the messages M1 to M5

  Scenario: two are no reason to pause
    Given the worker is killed at processing of M1 and M2 once
    When all messages are submitted
    Then the totals are
      | attempts started | 7 |
      | attempts counted | 2 |
      | completed        | 5 |
      | outside requests | 5 |
    And paused was passed 0 times

  # The fourth death is the first after the probes.
  Scenario: all dependencies are well, and the deaths stay charged
    Given the worker is killed at processing of M1 to M4 once
    When all messages are submitted
    Then the totals are
      | attempts started | 9 |
      | attempts counted | 4 |
      | completed        | 5 |
      | quarantined      | 0 |
      | left in queue    | 0 |
      | outside requests | 5 |
    And paused was passed with "several crashes"
    And paused was passed 1 time
    And consumption is "normal"

  Scenario Outline: the <dependency> is ill, and nobody stays charged
    Given the worker is killed at processing of M1, M2 and M3 once
    And the <dependency> answers 503
      | only  | GET /healthz  |
      | until | deaths-blamed |
    When all messages are submitted
    Then the totals are
      | attempts started | 8 |
      | attempts counted | 0 |
      | completed        | 5 |
      | quarantined      | 0 |
      | left in queue    | 0 |
      | outside requests | 5 |
    And paused was passed with "several crashes"
    And consumption is "normal"

    Examples:
      | dependency     |
      | outside        |
      | document-store |

  Scenario: deaths that are not close together are no reason to pause
    Given the variable CRASH_WINDOW of the worker is "1ms"
    And the worker is killed at processing of M1, M2 and M3 once
    When all messages are submitted
    Then the totals are
      | attempts started | 8 |
      | attempts counted | 3 |
      | completed        | 5 |
    And paused was passed 0 times
