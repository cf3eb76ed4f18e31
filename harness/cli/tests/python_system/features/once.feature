Feature: No duplicate effects

  Scenario: a repeated request returns the same order
    Given the message M1
    When M1 is submitted
    And the client submits M1 again
    Then the response has the job ID of M1
    And M1 was sent 1 time
    And the totals are
      | tries started | 1 |
      | invoices      | 1 |

  Scenario: a carrier request with an unknown outcome is not repeated
    Given the message M1
    And the packer is killed after "POST /parcels" of M1 once
    When M1 is submitted
    Then the totals are
      | invoices                           | 0 |
      | set aside (carrier did not answer) | 1 |
      | external requests                  | 1 |

  Scenario: after SIGTERM the packer finishes its order and takes no more
    Given the message M1
    And the packer gets SIGTERM at pricing of M1 once
    And the packer is delayed by 1s at "POST /parcels" of M1 once
    When M1 is submitted
    Then the totals are
      | tries started | 1 |
      | invoices      | 1 |
    And the packer stopped polling after SIGTERM
