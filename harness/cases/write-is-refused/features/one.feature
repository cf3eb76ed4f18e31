Feature: A spool
  Scenario: one message is processed
    Given 1 message
    When all messages are submitted
    Then the system is idle
