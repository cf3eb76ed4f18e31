Feature: Message bodies that crash the decoder

  The worker records an attempt before it decodes the body, so a crash in the decoder counts. At the
  attempt limit, the message is quarantined without being decoded again.

  Scenario: an invalid body that crashes the decoder is quarantined
    Given the message M1
    And the system is running
    When the worker is stopped
    And M2 is put on the queue jobs with the body "no decoder survives this"
    And the worker is killed at decoding of M2 every time
    And the worker is started
    And M1 is submitted
    Then the totals are
      | attempts started            | 4 |
      | attempts counted            | 3 |
      | completed                   | 1 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 1 |
    And M2 was received 4 times
    And M2 reached decoding 3 times
    And the stored body of M2 equals the delivered body
    And the last stage of M2 is "attempt-recorded"

  Scenario: a job whose body crashes the decoder is quarantined
    Given the messages M1 and M2
    And the worker is killed at decoding of M2 every time
    When all messages are submitted
    Then the totals are
      | attempts started            | 4 |
      | attempts counted            | 3 |
      | completed                   | 1 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
      | external requests           | 1 |
    And M2 was received 4 times
    And M2 reached decoding 3 times
    And the client label of M2 is "attempt limit"

  Scenario: the reconciler does not decode a body that crashed a worker
    Given the message M1
    And the max receive count is 1
    And the system is running
    When the worker is stopped
    And M2 is put on the queue jobs with the body '{"job_id": "0192f0c1-2345-7abc-8def-0123456789ab"}'
    And the worker is killed at decoding of M2 once
    And the worker is started
    And M1 is submitted
    Then the totals are
      | completed    | 1 |
      | dead letters | 1 |
    When the operator runs reconcile
    Then the totals are
      | completed                 | 1 |
      | failed                    | 0 |
      | quarantined (undecodable) | 1 |
      | dead letters              | 0 |
