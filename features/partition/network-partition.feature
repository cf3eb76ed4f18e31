@containers
Feature: Network partitions

  A partition silently drops all traffic to and from a process. The process keeps its address and
  its connections. After the partition heals, no job is lost or repeated.

  Scenario Outline: all jobs complete once after a busy <process> is partitioned
    Given the messages M1 to M5
    And the <process> is held at <stage> of M1 once
    When M1 is submitted
    And M1 has reached <stage>
    And the <process> is partitioned
    And M2 to M5 are submitted
    And the held <process> resumes
    And the partition of the <process> heals
    Then the totals are
      | completed         | 5 |
      | quarantined       | 0 |
      | left in queue     | 0 |
      | external requests | 5 |

    Examples:
      | process   | stage      |
      | worker    | processing |
      | publisher | sending    |
