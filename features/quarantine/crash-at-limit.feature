Feature: Crashes at the attempt limit

  A limit of three means three attempts and a fourth receive that quarantines the job. A crash
  during that receive never leads to a fourth attempt.

  # The restarts must have no visible effect.
  @always
  Scenario: restarting every process after the last attempt does not add an attempt
    Given the message M1
    And the worker is killed at processing of M1 every time
    When M1 is submitted
    And M1 has reached processing 3 times
    And the worker is stopped
    And the publisher is stopped
    And the API is stopped
    And the API is started
    And the publisher is started
    And the worker is started
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | quarantined                 | 1 |
      | completed                   | 0 |
      | left in queue               | 0 |
      | external requests           | 0 |

  Scenario Outline: a crash just after quarantine is <progress> does not add an attempt
    Given the message M1
    And the worker is killed at processing of M1 every time
    And the worker is killed at <stage> of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | quarantined                 | 1 |
      | left in queue               | 0 |
      | external requests           | 0 |
    And M1 was received 5 times
    And the worker was killed 4 times

    Examples:
      | progress | stage        |
      | decided  | stepped-back |
      | written  | quarantined  |

  Scenario: a crash on the way to quarantine is not another failure
    Given the message M1
    And M1 is malformed
    And the worker is killed at attempt-recorded of M1 the 4th time
    When M1 is submitted
    Then the totals are
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And M1 was received 5 times
    And the stored failure count of M1 is 3
