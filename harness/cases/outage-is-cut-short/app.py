"""Counts each order once. It computes between its attempts to reconnect, so that no time can be skipped."""
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

server = redis.Redis(socket_timeout=None, retry=Retry(NoBackoff(), 0))

while True:
    try:
        order = server.lindex("working", 0) or server.blmove("orders", "working", 20, "LEFT", "RIGHT")
        if order:
            server.sadd("done", order)
            server.lrem("working", 1, order)
    except redis.RedisError:
        retry_at = time.monotonic() + 0.5
        while time.monotonic() < retry_at:
            pass
