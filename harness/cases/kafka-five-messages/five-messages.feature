Feature: One poison message among five

  Scenario: a record that kills its worker is quarantined, and frees its partition
    Given the messages M1 to M5
    And the worker is killed at started of M3 every time
    When all messages are submitted
    Then the totals are
      | attempts started | 7 |
      | completed        | 4 |
      | quarantined      | 1 |
      | left in queue    | 0 |
    And the worker was killed 3 times
    And M3 finished as quarantined
