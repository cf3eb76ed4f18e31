"""Adds each order to a total. Its arguments choose whether that is atomic, and what makes a race hard to get."""
import fcntl
import os
import sys
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

timeout = 5.5 if "impatient" in sys.argv else None
server = redis.Redis(socket_timeout=timeout, retry=Retry(NoBackoff(), 0))
leader = os.open(os.path.join(os.environ["SCRATCH"], "leader"), os.O_CREAT | os.O_WRONLY)
if "leader" in sys.argv:
    print("ready", flush=True)
    fcntl.flock(leader, fcntl.LOCK_EX)


def add():
    total = int(server.get("total") or 0)
    if "atomic" in sys.argv:
        server.incr("total")
    else:
        server.set("total", total + 1)


while True:
    order = server.blmove("orders", "working", 1, "LEFT", "RIGHT")
    if not order:
        continue
    time.sleep(1.5)
    try:
        add()
    except redis.TimeoutError:
        add()
    server.lrem("working", 1, order)
