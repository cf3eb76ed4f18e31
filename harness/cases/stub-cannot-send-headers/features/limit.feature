Feature: Rate limits
  Scenario: the order is paid after a rate limit
    Given the messages M1
    When all messages are submitted
    Then M1 is paid
    And the provider received 2 requests for M1
    And the requests for M1 are at least 3s apart
