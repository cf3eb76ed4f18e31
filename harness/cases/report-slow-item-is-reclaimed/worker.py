"""Creates a run for each item of a stream. An item takes 90 seconds, and its lease is 60."""

import json
import os
import time
from contextlib import suppress

from kit import BROKEN
from kit.workers import cache, partner
from redis import ResponseError

LEASE_MS = 60_000
MAX_DELIVERIES = 5
ME = f"worker-{os.getpid()}"
redis = cache()


def create_run(entry, item):
    for _ in range(6):
        time.sleep(15)
        # Bug: nothing renews the lease, so the other worker claims the item while this one is still working on it.
        if not BROKEN:
            redis.xclaim("items", "workers", ME, 0, [entry], justid=True)
    return partner("/runs", item, key=item["id"]) < 400


def take():
    """Returns an entry whose lease has ended, or else a new one, with the number of its deliveries."""
    for entry, fields in redis.xautoclaim("items", "workers", ME, LEASE_MS, count=1)[1]:
        pending = redis.xpending_range("items", "workers", entry, entry, 1)
        return [(entry, fields["body"], row["times_delivered"]) for row in pending]
    streams = redis.xreadgroup("workers", ME, {"items": ">"}, count=1, block=1000)
    return [(entry, fields["body"], 1) for _, entries in streams for entry, fields in entries]


with suppress(ResponseError):  # The group may exist.
    redis.xgroup_create("items", "workers", "0", mkstream=True)
while True:
    for entry, body, deliveries in take():
        try:
            is_done = deliveries <= MAX_DELIVERIES and create_run(entry, json.loads(body))
        except OSError:
            continue  # The entry is claimed again when its lease ends.
        if is_done:
            redis.xack("items", "workers", entry)
        else:
            redis.pipeline().rpush("dead", body).xack("items", "workers", entry).execute()
