Feature: The periodic task retries an interrupted report
  Scenario: The worker is killed before it takes its locks
    Given the message M1
    And the worker is killed at report loaded of any message once
    When M1 is submitted
    Then the processed flag of M1 becomes "true" within 10 minutes

  Scenario: The worker is killed after it locks the host
    Given the message M1
    And the worker is killed at host locked of any message once
    When M1 is submitted
    And 115 minutes pass
    Then the processed flag of M1 is still "false"
    And the processed flag of M1 becomes "true" within 15 minutes
