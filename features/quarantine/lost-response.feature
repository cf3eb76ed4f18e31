Feature: Writes with no usable response

  Without a clear response, the worker cannot know whether the partner applied the write. It
  quarantines the job and never repeats the write automatically.

  Scenario Outline: a write is not repeated if the partner <behavior>
    Given the message M1
    And the partner timeout is 1s
    And the partner <behavior>
      | only  | POST /notifications |
      | until | quarantined of M1   |
    When M1 is submitted
    Then the totals are
      | attempts started              | 1           |
      | completed                     | 0           |
      | quarantined (outcome unknown) | 1           |
      | quarantined                   | 1           |
      | left in queue                 | 0           |
      | external requests             | <performed> |
    And partner-sending was reached once
    When the worker is restarted
    And the worker is killed
    Then the totals are
      | attempts started              | 1           |
      | quarantined (outcome unknown) | 1           |
      | quarantined                   | 1           |
      | left in queue                 | 0           |
      | external requests             | <performed> |
    And partner-sending was reached once

    Examples:
      | behavior                                  | performed |
      | applies requests but drops the connection | 1         |
      | applies requests but responds with 502    | 1         |
      | applies requests but does not respond     | 1         |
      | drops all traffic                         | 0         |
      | resets connections                        | 0         |
