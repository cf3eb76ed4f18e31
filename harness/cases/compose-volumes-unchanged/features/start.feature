Feature: Uploads
  Scenario: the worker deletes its files
    Given 1 message
    When all messages are submitted
    Then the worker logged "deleted"
