Feature: Limitations of Dramatiq on Redis

  # Delivery is at least once: a task that is not idempotent charges twice.
  Scenario: the worker crashes between the charge and the acknowledgement
    Given the message M1
    And the worker is killed at charged of M1 once
    When all messages are submitted
    Then M1 reaches charged 2 times within 6 hours
    And the totals are
      | completed         | 1 |
      | left in queue     | 0 |
      | external requests | 1 |
