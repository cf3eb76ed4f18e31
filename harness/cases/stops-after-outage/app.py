"""Charges each order once. Its arguments choose how it reconnects, and how long it remembers a charge."""
import sys, threading, time
import redis

attempts = 5 if "gives-up" in sys.argv else float("inf")
expiry = 60 if "forgets" in sys.argv else 30 * 24 * 3600
server = redis.Redis(socket_timeout=None)
CHARGE = "if redis.call('set', KEYS[1], 1, 'nx', 'ex', ARGV[1]) then redis.call('incr', KEYS[2]) end"


def work():
    order = server.lindex("working", 0) or server.blmove("orders", "working", 20, "LEFT", "RIGHT")
    if order:
        server.eval(CHARGE, 2, b"seen:" + order, "charges", expiry)
        server.lrem("working", 1, order)


failures = 0
while failures < attempts:
    try:
        work()
        failures = 0
    except redis.RedisError:
        if "exits" in sys.argv:
            raise
        failures += 1
        time.sleep(2)
threading.Event().wait()
