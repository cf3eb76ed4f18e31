import json, sys

import psycopg, redis

db = psycopg.connect("postgresql://localhost/shop", autocommit=True)
queue = redis.Redis(socket_timeout=None)

if sys.argv[1:]:
    [copies] = db.execute("select copies from stock").fetchone()
    db.execute("update stock set copies = %s", [copies - 1])
    queue.rpush("jobs", json.dumps({"id": sys.argv[1]}))
else:
    while message := queue.blmove("jobs", "taken", 0):
        db.execute("insert into orders values (%s) on conflict do nothing", [json.loads(message)["id"]])
        queue.lrem("taken", 1, message)
