@rollout
Feature: Deploying a release while jobs are in flight

  The old version lacks the last migration, and its messages have a field that the new one has dropped.
  In whichever order the processes are replaced, each job completes once and no attempt counts as failed.
  system/mutants/README.md says how to run these scenarios.

  Background:
    Given the system starts on the old version

  Scenario: a new worker completes an old message
    Given the message M1
    And the worker is stopped
    When M1 is submitted
    And M1 reaches marked
    And the migration runs
    And the worker is upgraded
    Then the totals are
      | completed         | 1 |
      | attempts counted  | 0 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | dead letters      | 0 |
      | external requests | 1 |

  Scenario: an old worker completes a new message on the new schema
    Given the messages M1 and M2
    When M1 is submitted
    And the system is idle
    And the migration runs
    And the api is upgraded
    And the publisher is upgraded
    And M2 is submitted
    Then the totals are
      | completed         | 2 |
      | attempts counted  | 0 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | dead letters      | 0 |
      | external requests | 2 |

  Scenario: a new publisher sends a row that the old API has written
    Given the message M1
    And the publisher is stopped
    When M1 is submitted
    And the migration runs
    And the publisher is upgraded
    Then the totals are
      | completed         | 1 |
      | attempts counted  | 0 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | dead letters      | 0 |
      | external requests | 1 |

  Scenario: a rollback completes the messages of the new version
    Given the message M1
    When the migration runs
    And the api is upgraded
    And the publisher is upgraded
    And the worker is stopped
    And M1 is submitted
    And M1 reaches marked
    And the api is rolled back
    And the publisher is rolled back
    And the worker is rolled back
    Then the totals are
      | completed         | 1 |
      | attempts counted  | 0 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | dead letters      | 0 |
      | external requests | 1 |
