Feature: Two failing records in one partition

  Scenario: both records reach the dead-letter topic
    Given the messages M1 to M2
    And the bank responds with 503
    When the worker is stopped
    And all messages are submitted
    And the worker is started
    Then M1 and M2 finished as parked
