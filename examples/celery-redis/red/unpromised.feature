Feature: what Celery on Redis does not promise

  # The default: the message is gone when the task starts.
  Scenario: early acknowledgement, and a child of the pool dies
    Given the message M1
    And the acknowledgement is early
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |

  # Without task_reject_on_worker_lost the parent acknowledges the task of a dead child.
  Scenario: late acknowledgement, and a child of the pool dies
    Given the message M1
    And a child of the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the totals are
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |

  # The worker holds the message until it is due, receives it again meanwhile, and runs each copy.
  Scenario: an ETA beyond the visibility timeout
    Given the message M1
    And the visibility is 2
    And the countdown is 8
    When all messages are submitted
    Then the totals are
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |

  # Acknowledgement is emulated: until it is noted in `unacked` the message is in no key.
  Scenario: the worker dies right after its pop
    Given the message M1
    And the worker is killed after "BRPOP celery" of M1 once
    When all messages are submitted
    Then the totals are
      | completed        | 1 |
      | left in queue    | 0 |
      | outside requests | 1 |
