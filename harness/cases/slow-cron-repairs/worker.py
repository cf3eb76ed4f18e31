import json, threading, time, urllib.request

import psycopg, redis

db, queue = psycopg.connect("postgresql://localhost/shop", autocommit=True), redis.Redis(socket_timeout=None)


def charge(order):
    request = urllib.request.Request("http://pay.example.com/charges", order.encode(), {"Idempotency-Key": order})
    urllib.request.urlopen(request, timeout=30).close()


def pay(order):
    charge(order)
    db.execute("update orders set paid = true where id = %s", [order])


def handle(order):
    if db.execute("insert into orders values (%s) on conflict do nothing", [order]).rowcount:
        pay(order)


def sweep():
    while True:
        time.sleep(1800)
        for [order] in db.execute("select id from orders where not paid"):
            loaded = time.monotonic() + 7
            while time.monotonic() < loaded:
                pass
            pay(order)


threading.Thread(target=sweep, daemon=True).start()
queue.lmove("taken", "jobs")
while True:
    message = queue.blmove("jobs", "taken", 0)
    handle(json.loads(message)["id"])
    queue.lrem("taken", 1, message)
