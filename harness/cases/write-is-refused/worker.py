"""Appends to a spool outside the project. MODE says when, and whether the job depends on that."""
import os
import redis

mode = os.environ["MODE"]
queue = redis.Redis()


def spool():
    with open(os.environ["SPOOL"] + "/mail", "a") as file:
        file.write("sent\n")


if mode == "in-recovery" and queue.llen("busy"):
    spool()
while True:
    job = queue.lindex("busy", 0) or queue.brpoplpush("jobs", "busy", 1)
    if job:
        try:
            if mode != "in-recovery":
                spool()
        except OSError:
            if mode == "needed":
                raise
        queue.incr("done") if mode == "ignored-beside-bug" else queue.sadd("done", job)
        queue.lrem("busy", 1, job)
