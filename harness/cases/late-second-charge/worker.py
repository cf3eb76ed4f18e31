"""Charges an order. If the reply is lost, it charges again a minute later. It also sends a report
every two minutes, which is no damage."""
import os, threading, time, urllib.request

import redis


def post(path, body):
    headers = {"Idempotency-Key": body} if os.environ["SEND_KEY"] else {}
    urllib.request.urlopen(urllib.request.Request(os.environ["BANK_URL"] + path, body, headers))


def report():
    while True:
        time.sleep(120)
        post("/reports", str(time.time()).encode())


threading.Thread(target=report, daemon=True).start()
queue = redis.Redis.from_url(os.environ["REDIS_URL"])
while True:
    if not (popped := queue.blpop("orders", 2)):
        continue
    order = popped[1]
    try:
        post("/charges", order)
    except OSError:
        threading.Timer(60, post, ["/charges", order]).start()
