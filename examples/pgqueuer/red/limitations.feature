Feature: Limitations of PgQueuer

  # Delivery is at least once: the job runs again and charges twice.
  Scenario: the worker crashes between the charge and the acknowledgement
    Given the message M1
    And the worker is killed after "POST /charges" of M1 once
    When all messages are submitted
    And 5 minutes pass
    Then the system is idle
