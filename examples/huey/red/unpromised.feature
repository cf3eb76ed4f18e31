Feature: What huey does not promise

  Scenario: a worker dies with a job in hand
    Given the message M1
    And the worker is killed before "POST /charges" of M1 once
    When all messages are submitted
    Then the system is idle
