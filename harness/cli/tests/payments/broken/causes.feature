Feature: A failure shows its cause

  # shows: M1 is in the dead-letter queue `orders-dead` (delivered 3 times)
  # shows: last error reply of the provider: POST /charges → 402 card_declined
  # shows: last error of worker-1#1: cannot pay:
  # shows: processes/worker-1#1.log
  Scenario: every attempt is declined
    Given the message M1
    And the provider responds with 402 and the body "card_declined" for M1
    When M1 is submitted
    Then M1 is paid

  # shows: the requests `POST /charges` for M1 have different idempotency keys
  Scenario: each attempt has a new key
    Given the message M1
    And the bug is new-key
    And the worker loses the reply at charged of M1
    When M1 is submitted
    Then the queue is empty

  # shows: the requests `POST /charges` for M1 have no idempotency key
  Scenario: no attempt has a key
    Given the message M1
    And the bug is no-key
    And the worker loses the reply at charged of M1
    When M1 is submitted
    Then the queue is empty

  # shows: a request for M1 was repeated too soon
  Scenario: the worker ignores a rate limit
    Given the message M1
    And the bug is impatient
    And the provider responds with 429 and the header "Retry-After: 30" once
    When M1 is submitted
    Then M1 is retried after at least 30s

  # shows: `header Authorization` differs in a request for M1
  Scenario: the worker sends another token
    Given the message M1
    When M1 is submitted
    Then every request has the header Authorization "Bearer other"

  # shows: messages in the shipping queue for M1: expected 1, got 2
  Scenario: a crash repeats the shipment
    Given the message M1
    And the worker is killed before "DeleteMessage" of M1
    When M1 is submitted
    Then the shipping queue holds 1 message for M1

  # shows: M1 reached paid before M2
  Scenario: the first order is paid first
    Given the messages M1 and M2
    When all messages are submitted
    Then M2 is paid before M1

  # shows: unexpected-exit
  Scenario: a kill does not excuse another exit
    Given the message M1
    And the bug is exit
    And the worker is killed at received of M1
    And the provider responds with 503 once
    When M1 is submitted
    Then the worker crashed at least once

  # shows: the requests `POST /charges` for M1 have the same idempotency key
  Scenario: a copy arrives after the provider has forgotten the key
    Given the message M1
    When M1 is submitted
    And M1 has reached deleted
    And the deduplication window of M1 expires
    And a duplicate of M1 is put on the queue orders
    Then M1 is charged once
