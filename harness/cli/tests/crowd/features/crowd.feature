Feature: Many connections to one proxy

  Scenario: slow, half-closed and reset connections do not affect other clients
    Given the message M1
    When M1 is submitted
    And the operator runs crowd
    Then the command output contains "all were answered"
