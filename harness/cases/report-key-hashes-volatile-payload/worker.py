"""Authorizes each payment of a stream, with an idempotency key."""

import hashlib
import json
import os
import time
from contextlib import suppress

from kit import BROKEN
from kit.workers import cache, partner
from redis import ResponseError

LEASE_MS = 120_000
MAX_DELIVERIES = 5
ME = f"worker-{os.getpid()}"
redis = cache()


def authorize(entry, payment):
    # Bug: the key is a hash of the whole request, which holds the time of the attempt.
    created_at = time.time_ns() // 1_000_000 if BROKEN else int(entry.partition("-")[0])
    request = {"reference": payment["id"], "amount": 1000, "created_at": created_at}
    identity = [payment["id"], "authorize", request] if BROKEN else [payment["id"], "authorize"]
    return partner("/payments", request, key=hashlib.sha256(json.dumps(identity).encode()).hexdigest()) < 400


def take():
    """Returns an entry whose lease has ended, or else a new one, with the number of its deliveries."""
    for entry, fields in redis.xautoclaim("payments", "workers", ME, LEASE_MS, count=1)[1]:
        pending = redis.xpending_range("payments", "workers", entry, entry, 1)
        return [(entry, fields["body"], row["times_delivered"]) for row in pending]
    streams = redis.xreadgroup("workers", ME, {"payments": ">"}, count=1, block=1000)
    return [(entry, fields["body"], 1) for _, entries in streams for entry, fields in entries]


with suppress(ResponseError):  # The group may exist.
    redis.xgroup_create("payments", "workers", "0", mkstream=True)
while True:
    for entry, body, deliveries in take():
        try:
            is_done = deliveries <= MAX_DELIVERIES and authorize(entry, json.loads(body))
        except OSError:
            continue  # The entry is claimed again when its lease ends.
        if is_done:
            redis.xack("payments", "workers", entry)
        else:
            redis.pipeline().rpush("dead", body).xack("payments", "workers", entry).execute()
