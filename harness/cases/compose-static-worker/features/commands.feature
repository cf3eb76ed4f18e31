Feature: Commands in an image
  Scenario: each command keeps its address
    Given the messages M1
    When M1 is submitted
    And the operator runs reset
    Then M1 was received 1 time
