"""A job that makes `WRITES` writes in a loop, and then posts `MEGABYTES` of JSON."""

import os
import urllib.request

import redis

store = redis.Redis(decode_responses=True)
record = b'{"sku":"abcdefghijklmnop","n":1},'
records = int(os.environ["MEGABYTES"]) * 1_000_000 // len(record)

while True:
    if job := store.lindex("busy", 0) or store.blmove("jobs", "busy", 1):
        for number in range(int(os.environ["WRITES"])):
            store.sadd("seen", number)
        body = b"[" + record * records + b"0]"
        request = urllib.request.Request("http://partner/exports", body, {"Content-Type": "application/json"})
        urllib.request.urlopen(request, timeout=300).close()
        store.lrem("busy", 1, job)
