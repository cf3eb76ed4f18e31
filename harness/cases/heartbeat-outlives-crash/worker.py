import json, urllib.request

import redis

queue = redis.Redis(socket_timeout=None)

while True:
    was_alive = queue.set("worker:alive", 1, ex=120, get=True)
    if not was_alive:
        queue.lmove("taken", "jobs")
    if message := queue.blmove("jobs", "taken", 20):
        order = json.loads(message)["id"]
        request = urllib.request.Request("http://pay.example.com/charges", order.encode(), {"Idempotency-Key": order})
        urllib.request.urlopen(request, timeout=30).close()
        queue.lrem("taken", 1, message)
