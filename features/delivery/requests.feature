Feature: Requests and queued messages

  A failure of one job causes no extra requests for other jobs, and loses none of them.

  Scenario: messages stay in the queue when the quarantine is full
    Given the messages M1 to M4
    And M1 and M2 are poison
    And the quarantine capacity is 1
    And the attempt limit is 1
    And consumption is expected to stop
    When all messages are submitted
    Then consumption is stopped
    And no message is lost

  Scenario: a failed read is repeated only for its own message
    Given the messages M1 and M2
    And the document-store returns 500 for M1 once
    When all messages are submitted
    Then all messages are completed
    And the document-store received at least 2 requests for M1
    And the document-store received 1 request for M2
    And the partner received 1 request for each message

  Scenario: the client sees the result before the message is deleted
    Given the message M1
    And the worker is held at committed of M1 once
    When M1 is submitted
    And the partner has received 1 request for M1
    And the client state of M1 is succeeded
    And the held worker resumes
    And the queue is empty
    Then the partner received 1 request
