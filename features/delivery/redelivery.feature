Feature: Redelivery of a finished job

  Scenario: a crash between commit and delete does not repeat the job
    Given the messages M1 to M3
    And the worker is killed at committed of M2 the first time
    When all messages are submitted
    Then the totals are
      | attempts started  | 3 |
      | attempts counted  | 0 |
      | completed         | 3 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 3 |
    And M2 was received twice
    And M2 has 1 attempts started
    And M2 has 1 external requests
    And the state of M2 is "succeeded"

  Scenario: a job whose message cannot be deleted runs once and ends as a dead letter
    Given the message M1
    And the visibility timeout is 1
    And the max receive count is 4
    And the worker gets error InternalError at deleted of M1 every time
    When M1 is submitted
    Then M1 is completed
    And M1 is in the dead-letter queue
    And M1 was received 4 times
    And there is 1 attempt started
    And there is 1 external request

  # The first worker is presumed dead just before its commit. It returns while the second one has
  # written its result, and has not committed it yet.
  Scenario: two workers that are inside the commit together store one result
    Given the message M1
    And 2 instances of the worker run
    And the lease is 1s
    And the visibility timeout is 2
    And the database timeout is 30s
    And the worker gets SIGSTOP at finishing of M1 once
    And the worker is held at committing of M1 once
    When M1 is submitted
    And M1 has reached committing
    And the worker resumes
    And the lock wait check of M1 becomes "true"
    And the held worker resumes
    Then there is 1 completed
    And M1 reached committed once
    And there is 1 external request
    And the queue is empty
