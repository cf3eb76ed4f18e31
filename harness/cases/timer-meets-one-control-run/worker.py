import json, sys, threading, time

import psycopg, redis

db = psycopg.connect("postgresql://localhost/shop", autocommit=True)
if "migrate" in sys.argv:
    db.execute("create table orders (id text primary key)")
    db.execute("create table sweeps (id int primary key, at timestamptz)")
    sys.exit()


def sweep():
    while True:
        time.sleep(120 - time.time() % 120)
        db.execute("insert into sweeps values (1, now()) on conflict (id) do update set at = now()")


threading.Thread(target=sweep, daemon=True).start()
queue = redis.Redis()
queue.lmove("taken", "jobs")
while True:
    if job := queue.blmove("jobs", "taken", 1):
        time.sleep(60)
        db.execute("insert into orders values (%s) on conflict do nothing", [json.loads(job)["id"]])
        queue.lrem("taken", 1, job)
