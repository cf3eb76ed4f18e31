"""Moves money between a buyer and a seller. Each job updates the payer first."""

import json
import sys

import psycopg2
import redis

connection = psycopg2.connect("postgresql://app@localhost/app")
db = connection.cursor()
if "migrate" in sys.argv:
    with connection:
        db.execute("create table buyers (id int primary key, balance int); insert into buyers values (1, 100)")
        db.execute("create table sellers (id int primary key, balance int); insert into sellers values (1, 100)")
    sys.exit()
queue = redis.Redis()
while True:
    if job := queue.blmove("jobs", "busy", 4):
        try:
            with connection:
                if json.loads(job)["kind"] == "pay":
                    db.execute("update buyers set balance = balance - 10 where id = 1")
                    db.execute("update sellers set balance = balance + 10 where id = 1")
                else:
                    db.execute("update sellers set balance = balance - 3 where id = 1")
                    db.execute("update buyers set balance = balance + 3 where id = 1")
        except psycopg2.Error as error:
            print(error)
        queue.lrem("busy", 1, job)
