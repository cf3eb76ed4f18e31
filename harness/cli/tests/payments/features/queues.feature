Feature: Queues

  Scenario: paid orders leave the input queue and reach the output queue in order
    Given the messages M1 to M3
    When all messages are submitted
    Then the worker logged "paid key-of-M3"
    And all messages are paid
    And M1 is paid exactly once
    And the queue is empty
    And the orders queue is empty
    And the dead-letter queue is empty
    And no message is lost
    And M1 was sent once
    And M1 was received once
    And the totals are:
      | left in queue     | 0 |
      | dead letters      | 0 |
      | external requests | 3 |
    And the shipping queue contains 3 messages
    And the output queue holds 1 message for each message with:
      | $.order  | ${message.key} |
      | $.charge | ch_1           |
    And M2 is sent to the queue shipping with
      """
      { "order": "key-of-M2" }
      """
    And M1 is paid before M2
    And M3 reached deleted after M2
    And M1 is published to the shipping queue before M3
    And the shipping queue holds M1 to M3 in this order
    And the worker had a peak of 1 message in flight
    And the worker made 3 calls of SendMessage of shipping
    And the worker did not crash
    And no receipt handle was used after a delete or release

  Scenario: a body that is not JSON becomes a dead letter beside a shipped order
    Given the message M1
    When M1 is submitted
    And M2 is put on the orders queue with the body "not JSON"
    Then M2 ends up in the dead-letter queue
    And the DLQ holds 1 message with the body "not JSON"
    And M2 was received 3 times
    And M2 is not paid
    And M2 is not in the shipping queue
    And the provider received no requests for M2
    And M1 is not in the dead-letter queue
    And the queue is empty

  Scenario: an order with its own ID is paid
    When M1 is put on the queue orders with this body
      """
      { "id": "order-7", "amount": 250 }
      """
    Then M1 is paid
    And M1 has 1 external request
    And the request for M1 has the field amount set to 250
    And the shipping queue holds M1

  Scenario: a dead letter is paid after a redrive
    Given the message M1
    And the provider responds with 500 for M1
    When M1 is submitted
    And M1 is in the dead-letter queue
    And the provider recovers
    And the queue orders-dead is redriven to its source
    Then M1 is paid
    And the dead-letter queue is empty
    And M1 is in the shipping queue

  Scenario: a second delivery repeats the shipment, but not the charge
    Given the message M1
    And the queue delivers M1 twice
    When M1 is submitted
    Then M1 is paid
    And M1 has 1 external request
    And M1 has 1 external repeat
    And the shipping queue received 2 messages for M1
    And the queue is empty
