Feature: Crashes around a write to the partner

  If a worker crashes after it records the intent to write but before it records the response, the
  outcome of the write is unknown. The job is quarantined until an operator has checked the partner.

  Background:
    Given the messages M1 to M5

  @acceptance
  Scenario: a crash after the request is sent quarantines the job without a second write
    Given the worker is killed at partner-sent of M3 the first time
    When all messages are submitted
    Then the totals are
      | attempts started              | 5 |
      | completed                     | 4 |
      | quarantined (outcome unknown) | 1 |
      | quarantined (attempt limit)   | 0 |
      | left in queue                 | 0 |
      | external requests             | 5 |
    And M3 has 1 external requests
    And M3 finished as quarantined
    And the label of M3 is "outcome unknown"
    And the stored content of M3 equals the submitted content
    And the last stage of M3 is "external-intended"
    When the worker is restarted
    And the worker is restarted
    Then the totals are
      | attempts started              | 5 |
      | completed                     | 4 |
      | quarantined (outcome unknown) | 1 |
      | external requests             | 5 |
    And M3 has 1 external requests

  Scenario: a crash before the request is sent also quarantines the job
    Given the worker is killed at intent-recorded of M3 the first time
    When all messages are submitted
    Then the totals are
      | attempts started              | 5 |
      | completed                     | 4 |
      | quarantined (outcome unknown) | 1 |
      | left in queue                 | 0 |
      | external requests             | 4 |
    And M3 has 0 external requests
