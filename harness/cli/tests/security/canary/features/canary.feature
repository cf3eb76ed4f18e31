Feature: Secrets stay out of reports

  Scenario: A passing scenario keeps a compressed history
    Given the message M1
    When all messages are submitted
    Then the system is idle

  Scenario: A failed comparison shows a row
    Given the message M1
    And the variable STEP_TOKEN of the worker is "CANARYstep"
    When all messages are submitted
    And the operator runs inspect
    Then the system is idle
    And the row of M1 is "another row"

  Scenario: A crashed worker is shown with its output
    Given the message M1
    And the worker gets error 40001 at "insert into parcels" of M1 once
    When all messages are submitted
    Then the system is idle
