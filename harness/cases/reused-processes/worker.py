"""A worker that is slow to start, and so is kept between tests. `HABIT` says what it keeps in its memory."""
import json, os, sys, time
from pathlib import Path

import psycopg, redis
from kit.web import http

HABIT = os.environ.get("HABIT")


def execute(*statement):
    with psycopg.connect("host=localhost dbname=shop user=shop", autocommit=True) as database:
        database.execute(*statement)


def pay(job):
    if HABIT == "skips-seen-ids" and job not in seen:
        # Bug: a new process has seen nothing, and so pays the bonus again.
        store.incr("bonuses")
    seen.append(job)
    http("POST", "http://bank.example/payouts", {"job": job}, {"idempotency-key": job})
    execute("insert into payouts values (%s) on conflict do nothing", [job])
    Path(f"{job}.txt").write_text("paid\n")
    if HABIT == "notes-old-ids" and job in finished:
        store.sadd("resubmitted", job)


if sys.argv[1:] == ["migrate"]:
    sys.exit(execute("create table payouts (job text primary key)"))
while time.process_time() < 0.5:
    pass
# A repeated `BLMOVE` would not return the message that the first one has taken.
store = redis.Redis(socket_timeout=None, retry=None)
seen, finished = [], []
store.lmove("taken", "jobs")
while True:
    try:
        message = store.lindex("taken", 0) or store.blmove("jobs", "taken", 0)
        pay(job := json.loads(message)["id"])
        if store.lrem("taken", 1, message):
            finished.append(job)
    except (OSError, psycopg.Error, redis.RedisError):
        # Bug: with this habit, the first error ends all work.
        time.sleep(1e6 if HABIT == "stops-at-error" else 1)
