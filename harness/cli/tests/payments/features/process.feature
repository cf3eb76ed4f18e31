Feature: The worker's process

  Scenario: the worker finishes its order after SIGTERM
    Given the message M1
    And the worker gets SIGTERM before "POST /charges" of M1 once
    When M1 is submitted
    Then the worker exited with code 0
    And the worker stopped polling after SIGTERM
    And M1 is paid

  Scenario: an idle worker exits after SIGTERM
    Given the message M1
    When M1 is submitted
    And the system is idle
    And the worker gets SIGTERM
    Then the worker exits cleanly
    And the worker logged "stopped"
    And the worker was started twice

  Scenario: a crash after the charge does not repeat it
    Given the message M1
    And the worker is killed after "POST /charges" of M1 once
    When M1 is submitted
    Then the worker crashed once
    And M1 is paid
    And the idempotency key is the same on every attempt
    And the provider charged M1 exactly once
    And the shipping queue holds 1 message

  Scenario: an exit that the scenario asserts is expected
    Given the message M1
    And the bug is exit
    And the provider responds with 503 once
    When M1 is submitted
    Then the worker exited with code 3
    And the worker crashed once
    And M1 is paid

  Scenario: a paused worker is overtaken by a second one
    Given the messages M1 and M2
    And two workers are running
    And the worker is held at received of M1 until M2 has finished or is blocked
    And the worker is paused for 100ms at charged of M1
    When all messages are submitted
    Then M2 and M1 are paid in this order
