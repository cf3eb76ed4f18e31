Feature: Time is skipped although RabbitMQ stays in real time
  Scenario: A retry comes after three minutes, and the connection outlives its heartbeat timeout
    Given the messages M1 and M2
    And the worker gets error 503 at "POST /charges" of M1 once
    When M1 is submitted
    And 170 seconds pass
    Then M1 has not reached charged yet
    And M1 is completed within 2 minutes
    When 20 minutes pass
    And M2 is submitted
    Then M2 is completed
