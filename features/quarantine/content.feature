Feature: Contents of a quarantine record

  Scenario: content that is not valid UTF-8 is stored byte for byte
    Given the message M1
    And M1 is unsupported
    And the attempt limit is 2
    When M1 is submitted
    Then the totals are
      | attempts started            | 2 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And the stored content of M1 equals the submitted content
    And the first attempt error of M1 is "there is no parser for `image/x-unknown`"
    And M1 reached released twice

  Scenario: the last stage comes from the last attempt
    Given the messages M1 and M2
    And the attempt limit is 2
    And the worker is killed at started of M1 the 1st time
    And the worker is killed at processing of M1 once
    And the worker is killed at processing of M2 the 1st time
    And the worker is killed at started of M2 the 2nd time
    When all messages are submitted
    Then the totals are
      | attempts started            | 4 |
      | attempts counted            | 4 |
      | quarantined (attempt limit) | 2 |
      | left in queue               | 0 |
    And the last stage of M1 is "processing"
    And the last stage of M2 is "started"
    And the stored failure count of M1 is 2
    And the first attempt state of M1 is "died"
    And the first attempt stage of M1 is "started"

  Scenario: failures add up across duplicate messages of a job
    Given the message M1
    And M1 is malformed
    And the publisher sends a duplicate request at accepted of M1 once
    When M1 is submitted
    Then the totals are
      | attempts started            | 3 |
      | attempts counted            | 3 |
      | quarantined (attempt limit) | 1 |
      | left in queue               | 0 |
    And M1 was sent twice
