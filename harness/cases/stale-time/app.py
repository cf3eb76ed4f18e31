"""Stores each reading once, and then notes when its device was last seen."""

import sys

import psycopg2
import redis

connection = psycopg2.connect("postgresql://app@localhost/app")
connection.autocommit = True
db = connection.cursor()
if "migrate" in sys.argv:
    db.execute("create table readings (body text primary key)")
    db.execute("create table devices (id int primary key, seen timestamptz)")
    db.execute("insert into devices values (1, now() - interval '30 days')")
    sys.exit()
queue = redis.Redis()
while queue.lmove("busy", "jobs"):
    pass
while True:
    if job := queue.blmove("jobs", "busy", 4):
        db.execute("insert into readings values (%s) on conflict do nothing", [job.decode()])
        if db.rowcount:
            db.execute("update devices set seen = now() where id = 1")
        queue.lrem("busy", 1, job)
