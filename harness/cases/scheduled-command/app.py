import sys, urllib.request

import psycopg2

connection = psycopg2.connect("postgresql://app@localhost/app")
connection.autocommit = True
db = connection.cursor()
if sys.argv[1] == "migrate":
    db.execute("create table letters (reader text primary key, sent bool default false)")
elif sys.argv[1] == "add":
    db.execute("insert into letters values (%s)", [sys.argv[2]])
else:
    db.execute("select reader from letters where not sent")
    for [reader] in db.fetchall():
        urllib.request.urlopen("http://post.example.com/letters", reader.encode(), timeout=10)
        db.execute("update letters set sent = true where reader = %s", [reader])
