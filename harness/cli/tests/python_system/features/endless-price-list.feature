Feature: An order that crashes the packer

  One packer processes five orders. The price list of the third order crashes it every time.
  That order is set aside when it reaches the try limit. The other four are invoiced without
  manual intervention.

  Scenario Outline: the order is set aside after too many tries
    Given the try limit is <limit>
    And the messages M1 to M5
    And M3 carries endless content
    When all messages are submitted
    Then the totals are
      | tries started              | <started> |
      | failed tries               | <limit>   |
      | invoices                   | 4         |
      | set aside (too many tries) | 1         |
      | left in queue              | 0         |
      | dead letters               | 0         |
      | external requests          | 4         |
    And the packer crashed <limit> times
    And M3 was received <deliveries> times
    And M1, M2, M4 and M5 finished as invoiced
    And M3 finished as set aside
    And the stored try count of M3 is <limit>
    And the last stage of M3 is "pricing"
    And the stored article of M3 equals the submitted content
    And the stored body of M3 equals the delivered body
    And the state of M3 is "set aside"

    Examples:
      | limit | started | deliveries |
      | 3     | 7       | 4          |
      | 5     | 9       | 6          |
      | 1     | 5       | 2          |
