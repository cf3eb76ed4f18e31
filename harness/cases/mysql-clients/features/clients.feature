Feature: Clients

  Scenario Outline: <client> survives a kill and a deadlock inside its transaction
    Given the variable CLIENT of the worker is "<client>"
    And the messages M1 to M2
    And the worker is killed at booking of M1 once
    And the worker gets error 1213 at deleting of M2 once
    And the worker is expected to crash
    When all messages are submitted
    Then M1 to M2 finished as booked
    And M1 was received 2 times
    And M2 was received 2 times
    And the worker crashed 2 times
    And the totals are
      | entries | 2 |

    Examples:
      | client                                                       |
      | python3 worker.py pymysql                                    |
      | python3 worker.py mysql.connector                            |
      | /usr/bin/python3 worker.py MySQLdb                           |
      | java -cp /usr/share/java/mariadb-java-client.jar Worker.java |
      | ruby worker.rb                                               |
      | php worker.php                                               |
      | ./worker-go                                                  |
