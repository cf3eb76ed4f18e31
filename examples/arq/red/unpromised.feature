Feature: What arq does not promise

  # At least once: the job runs again, and charges again.
  Scenario: a worker dies between the charge and the acknowledgement
    Given the message M1
    And the worker is killed after "POST /charges" of M1 once
    When all messages are submitted
    Then the system is idle
