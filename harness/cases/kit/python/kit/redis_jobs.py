"""A job that is recorded in Redis, and the loops of its workers."""
import json, os, sys, time
import redis
from kit import BROKEN
from kit.web import charge

def connect(**options):
    return redis.Redis.from_url(os.environ["REDIS_URL"], **options)

def work(r, job):
    if r.exists(f"result:{job}"):
        return
    charge(job)
    r.set(f"result:{job}", "done")

def serve(loop):
    while True:
        try:
            loop(connect())
        except redis.ConnectionError:
            time.sleep(0.1)
