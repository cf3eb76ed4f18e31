Feature: A crowd at one tap

  Scenario: slow, half-open and vanishing clients get their own answers, and harm nobody
    Given the message M1
    When M1 is submitted
    And the operator runs crowd
    Then the command output contains "all were answered"
