import time

import psycopg, redis

db = psycopg.connect("postgresql://localhost/shop", autocommit=True)
queue = redis.Redis(socket_timeout=None)
while True:
    message = queue.blmove("jobs", "taken", 0)
    db.execute("select count(*) from stock")
    end = time.monotonic() + 4
    while b"M2" in message and time.monotonic() < end:
        pass
    [copies] = db.execute("select copies from stock").fetchone()
    db.execute("update stock set copies = %s", [copies - 1])
    queue.lrem("taken", 1, message)
