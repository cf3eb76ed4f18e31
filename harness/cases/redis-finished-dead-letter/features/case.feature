Feature: Dead-lettering a finished job

  Scenario Outline: finished jobs stay out of the dead-letter queue (<variant>)
    Given the variant is <variant>
    And the messages M1 to M2
    When all messages are submitted
    Then M1 to M2 finished as completed

    Examples:
      | variant |
      | broken  |
      | fixed   |
