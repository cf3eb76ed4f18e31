Feature: Mail

  Scenario: The worker dies after a mail is accepted
    Given the messages M1
    And the worker is killed after "MAIL" of M1 once
    When all messages are submitted
    And the system is idle

  Scenario: The server rejects a mail
    Given the messages M1
    And the worker gets error 451 at "MAIL" of M1 once
    When all messages are submitted
    And the system is idle
