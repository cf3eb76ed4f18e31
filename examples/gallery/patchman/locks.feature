Feature: The periodic task retries an interrupted report
  Scenario Outline: The worker is killed at <stage>
    Given the message M1
    And the worker is killed at <stage> of any message once
    When M1 is submitted
    Then the processed flag of M1 becomes "true" within 60s

    Examples:
      | stage         |
      | report loaded |
      | host locked   |
