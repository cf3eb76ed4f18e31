"""Sells an item, and copies the remaining stock to its listing."""

import sys

import psycopg2
import redis

connection = psycopg2.connect("postgresql://app@localhost/app")
connection.autocommit = True
db = connection.cursor()
if "migrate" in sys.argv:
    db.execute("create table stock (id int primary key, items int); insert into stock values (1, 10)")
    db.execute("create table listings (id int primary key, label text); insert into listings values (1, 'new')")
    sys.exit()
queue = redis.Redis()
while True:
    if job := queue.blmove("jobs", "busy", 4):
        db.execute("update stock set items = items - 1 where id = 1")
        db.execute("select items from stock where id = 1")
        [items] = db.fetchone()
        db.execute("update listings set label = %s where id = 1", ["plenty" if items > 8 else "few"])
        queue.lrem("busy", 1, job)
