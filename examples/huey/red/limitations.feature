Feature: Limitations of huey

  Scenario: the worker crashes during a job
    Given the message M1
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the system is idle
