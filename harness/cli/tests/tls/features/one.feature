Feature: One message

  Scenario: the job is paid
    Given the message M1
    When all messages are submitted
    Then the totals are
      | paid | 1 |
