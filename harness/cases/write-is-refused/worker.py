"""Appends to a spool outside the project. MODE says when, and whether the job depends on that."""
import os
import redis
from kit.lists import jobs

mode = os.environ["MODE"]
queue = redis.Redis()


def spool():
    with open(os.environ["SPOOL"] + "/mail", "a") as file:
        file.write("sent\n")


if mode == "in-recovery" and queue.llen("busy"):
    spool()
for job in jobs(queue):
    try:
        if mode != "in-recovery":
            spool()
    except OSError:
        if mode == "needed":
            raise
    queue.incr("done") if mode == "ignored-beside-bug" else queue.sadd("done", job)
