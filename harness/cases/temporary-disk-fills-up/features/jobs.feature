Feature: Jobs

  Scenario: A job is done
    Given the message M1
    When M1 is submitted
    Then the system is idle
