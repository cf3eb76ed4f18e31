Feature: A task that runs for three seconds
  Scenario: The order is charged once
    Given the message M1
    When M1 is submitted
    And the system is idle
    Then M1 reached charged 1 time
