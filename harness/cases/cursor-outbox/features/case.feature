Feature: Outbox rows that commit out of order

  Scenario Outline: M1 gets the lower ID but commits last (<variant>)
    Given the variant is <variant>
    And the messages M1 to M2
    And the api is held at recording of M1 once
    When the client submits M1 and gets no response
    And M2 is submitted
    And M2 has reached sent
    And the held api resumes
    And the client submits M1 again
    Then the totals are
      | completed         | 2 |
      | left in queue     | 0 |
      | external requests | 2 |

    Examples:
      | variant |
      | broken  |
      | fixed   |
