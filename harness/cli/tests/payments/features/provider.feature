Feature: The payment provider

  Scenario: the worker waits as long as a rate limit asks
    Given the messages M1 and M2
    And the provider responds with 429 for M1 once
      | header Retry-After | 1 |
    When all messages are submitted
    Then all messages are paid
    And the provider received 2 requests for M1
    And the provider was called once for M2
    And the requests for M1 are at least 1s apart
    And M2 is paid before M1
    And every request to the provider has:
      | header Authorization | Bearer made-up-Zq81xWv7Lm42 |
      | path                 | /charges                    |
      | $.amount             | 100                         |
      | idempotency key      | the same on every attempt   |
      | idempotency key      | different for each message  |

  Scenario: a declined order is not shipped
    Given the messages M1 and M2
    And the provider responds with 402 for M1
      """
      { "error": "card_declined" }
      """
    When all messages are submitted
    Then the worker logged "card_declined"
    And M1 is not paid
    And M1 is in the dead-letter queue
    And M1 is not sent to the shipping queue
    And M2 is sent to the shipping queue once
    And M2 is paid

  Scenario: the worker passes on the ID of the charge
    Given the message M1
    And the provider answers the first 2 requests with 503
    And the provider responds with:
      | status | 200            |
      | body   | {"id": "ch_9"} |
    When M1 is submitted
    Then M1 is paid
    And the provider received 3 requests
    And the shipping queue holds a message for M1 with the field charge set to "ch_9"

  Scenario Outline: an order is charged once if the provider <problem>
    Given the message M1
    And the timeout is 0.5
    And the provider <problem> once
    When M1 is submitted
    Then M1 is paid
    And the provider received at least 2 requests for M1
    And both requests have the same Idempotency-Key header
    And M1 is charged exactly once

    Examples:
      | problem                      |
      | takes 3s to respond          |
      | times out                    |
      | responds with 503 after 0.2s |
      | goes down                    |
