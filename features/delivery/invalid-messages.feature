Feature: Invalid messages

  The queue can contain messages that the publisher did not send.

  Scenario: undecodable bodies are quarantined byte for byte, and other jobs complete
    Given the messages M1 to M15
    When M16 is put on the queue jobs with this body
      """
      Good morning, is this the right queue?
      """
    And M17 is put on the queue jobs with the body '{"job": ["no", "id"], "job_id": 7}'
    And M18 is put on the queue jobs with the body '{"job_id": "\ud800"}'
    And M19 is put on the queue jobs with 100000 nested brackets
    And M20 is put on the queue jobs with the body "   	 "
    And all messages are submitted
    Then the totals are
      | completed                 | 15 |
      | quarantined (undecodable) | 5  |
      | left in queue             | 0  |
      | dead letters              | 0  |
      | external requests         | 15 |
    And the worker was started once
    And M1 to M15 finished as completed
    And M16 to M20 finished as quarantined
    And M16 to M20 were received once
    And the stored body of M16 equals the delivered body
    And the stored body of M17 equals the delivered body
    And the stored body of M18 equals the delivered body
    And the stored body of M19 equals the delivered body
    And the stored body of M20 equals the delivered body
    And the label of M19 is "undecodable"

  Scenario: a message for an unknown job is quarantined, and other jobs complete
    Given the messages M1 and M2
    When M3 is put on the queue jobs with this body
      """
      {"job_id": "0192f0c1-2345-7abc-8def-0123456789ab"}
      """
    And all messages are submitted
    Then the totals are
      | completed                 | 2 |
      | quarantined (unknown job) | 1 |
      | left in queue             | 0 |
      | external requests         | 2 |
    And M3 finished as quarantined
    And M3 was received once
    And the stored body of M3 equals the delivered body

  Scenario: an invalid message is quarantined once even if the worker is killed
    Given the message M1
    And the worker is killed at quarantined of any message once
    When M2 is put on the queue jobs with the body "not JSON"
    And M1 is submitted
    Then the totals are
      | completed                 | 1 |
      | quarantined (undecodable) | 1 |
      | left in queue             | 0 |
    And M2 was received twice

  Scenario: the reconciler quarantines invalid dead letters
    Given the message M1
    When M1 is submitted
    And M2 is put on the queue jobs-dead with the body "not JSON"
    And M3 is put on the queue jobs-dead with the body '{"job_id": "0192f0c1-2345-7abc-8def-0123456789ab"}'
    And the operator runs reconcile
    Then the totals are
      | completed                 | 1 |
      | failed                    | 0 |
      | quarantined (undecodable) | 1 |
      | quarantined (unknown job) | 1 |
      | dead letters              | 0 |
    And the stored body of M2 equals the delivered body

  Scenario: an invalid message stays in the queue if quarantine is full
    Given the quarantine capacity is 1
    And consumption is expected to stop
    When M1 is put on the queue jobs with the body "not JSON"
    And M2 is put on the queue jobs with the body "nor this"
    Then the totals are
      | quarantined (undecodable) | 1 |
      | left in queue             | 1 |
    And stopped was reached with "quarantine full"

  Scenario: a message that has filled quarantine does not stop the fleet when it comes back
    Given the quarantine capacity is 1
    And the worker is killed at quarantined of any message once
    When M1 is put on the queue jobs with the body "not JSON"
    Then the totals are
      | quarantined (undecodable) | 1 |
      | left in queue             | 0 |
    And M1 was received twice
    And consumption is "normal"
