Feature: Redis server outages

  Scenario Outline: the server <fails> while it holds messages
    Given the messages M1 to M3
    And the worker is held at finished of M1 once
    And the redis <fails>
      | from  | finished of M2 |
      | until | 500ms          |
    When all messages are submitted
    And the held worker resumes
    Then the totals are
      | completed     | 3 |
      | left in queue | 0 |

    Examples:
      | fails   |
      | freezes |
      | dies    |
