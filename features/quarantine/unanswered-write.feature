Feature: The write happened and the reply did not

  What the outside service did is not known. It is never asked again by itself: a person looks first.

  Scenario Outline: the outside service <does what>
    Given the message M1
    And the outside timeout is 1s
    And the outside <does what>
      | only  | POST /notifications |
      | until | quarantined of M1   |
    When M1 is submitted
    Then the totals are
      | attempts started              | 1           |
      | completed                     | 0           |
      | quarantined (outcome unknown) | 1           |
      | quarantined                   | 1           |
      | left in queue                 | 0           |
      | outside requests              | <performed> |
    And outside-asked was reached 1 time
    When the worker is restarted
    And the worker is killed
    Then the totals are
      | attempts started              | 1           |
      | quarantined (outcome unknown) | 1           |
      | quarantined                   | 1           |
      | left in queue                 | 0           |
      | outside requests              | <performed> |
    And outside-asked was reached 1 time

    Examples:
      | does what                                 | performed |
      | applies requests but drops the connection | 1         |
      | applies requests but responds with 502    | 1         |
      | applies requests but does not respond     | 1         |
      | drops all traffic                         | 0         |
      | resets connections                        | 0         |
