@acceptance
Feature: The five acceptance tests

  These tests fit any worker that allows three attempts for each message. A test that cannot apply
  is inconclusive, and says what the manifest lacks.

  # The kills end after ten, so that a worker that never counts them finishes the message.
  Scenario: 1. an attempt counts although its worker dies
    Given the message M1
    And M1 kills its worker the first 10 times, if reached
    When M1 is submitted
    Then the traffic shows
      | attempts  | 1 to 10 |
      | done      | 0       |
      | set aside | 1       |

  Scenario: 2. one poison message among five is set aside after three attempts
    Given the messages M1 to M5
    And M3 kills its worker the first 10 times, if reached
    When all messages are submitted
    Then the traffic shows
      | attempts      | 7 |
      | done          | 4 |
      | set aside     | 1 |
      | left in queue | 0 |

  Scenario: 2. with a higher limit, it is set aside after five attempts
    Given the messages M1 to M5
    And the limit on attempts is raised to 5
    And M3 kills its worker the first 10 times, if reached
    When all messages are submitted
    Then the traffic shows
      | attempts      | 9 |
      | done          | 4 |
      | set aside     | 1 |
      | left in queue | 0 |

  Scenario: 3. an outage pauses consumption and sets no message aside
    Given the messages M1 to M5
    And every outside system is offline
    When all messages are submitted
    And 1 minute passes
    Then consumption pauses
    And the traffic shows
      | set aside | 0 |
    When every outside system recovers
    And 1 minute passes
    Then the traffic shows
      | done          | 5 |
      | set aside     | 0 |
      | left in queue | 0 |

  # The worker may set M3 aside, or repeat the request with the same idempotency key.
  # If each of your jobs makes several writes, change the number of external requests.
  Scenario: 4. a request with an unknown outcome does not take effect twice
    Given the messages M1 to M5
    And M3 kills its worker after its request
    When all messages are submitted
    Then M3 has 1 external requests
    And the traffic shows
      | done          | 4 to 5    |
      | set aside     | at most 1 |
      | left in queue | 0         |

  # M2 restarts the worker, which must not bring M1 back.
  Scenario: 5. only an operator replays a message that was set aside
    Given the messages M1 and M2
    And M1 kills its worker the first 3 times
    And M2 kills its worker once
    When M1 is submitted
    And the system is idle
    And M2 is submitted
    And 5 minutes pass
    Then the traffic shows
      | attempts  | 5 |
      | done      | 1 |
      | set aside | 1 |
    And an operator can find M1
    When an operator replays M1
    Then the traffic shows
      | attempts      | 6 |
      | done          | 2 |
      | set aside     | 0 |
      | left in queue | 0 |
