import json, sys, threading, time

import psycopg, redis

db = psycopg.connect("postgresql://localhost/shop", autocommit=True)
queue = redis.Redis()


def place(order):
    db.execute("insert into orders values (%s)", [order])
    queue.rpush("jobs", json.dumps({"id": order}))


def beat():
    while True:
        queue.set("alive", 1, ex=10)
        time.sleep(2)


def work():
    threading.Thread(target=beat, daemon=True).start()
    while True:
        while message := queue.lmove("jobs", "taken"):
            [copies] = db.execute("select copies from stock").fetchone()
            db.execute("update stock set copies = %s", [copies - 1])
            queue.lrem("taken", 1, message)
        time.sleep(40)


if sys.argv[1:]:
    place(sys.argv[1])
else:
    work()
