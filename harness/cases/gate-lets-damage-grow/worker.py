"""Notifies five users and marks each one. The broken form does not read the marks."""
import redis
from kit import BROKEN
from kit.lists import jobs
from kit.web import http

store = redis.Redis("redis")
for job in jobs(store):
    for user in ["ada", "bob", "cy", "dee", "eve"]:
        if BROKEN or not store.sismember(b"sent:" + job, user):
            http("POST", "http://partner/notifications", {"job": job.decode(), "to": user})
            store.sadd(b"sent:" + job, user)
