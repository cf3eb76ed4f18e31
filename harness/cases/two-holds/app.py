"""Builds a report, unless another job has announced that it will. Both jobs can step back."""
import os, sys
import jobs, store

FIXED = os.environ.get("VARIANT") == "fixed"


def handle(job):
    db.execute("insert into builders values (%s)", [job["job"]])
    if db.execute("select count(*) from builders").fetchone()[0] == 1 or FIXED:
        db.execute("insert into reports values (%s) on conflict do nothing", [job["report"]])
    db.execute("delete from builders where job = %s", [job["job"]])


if sys.argv[1:] == ["migrate"]:
    with store.connect() as db:
        db.execute("create table builders (job text); create table reports (name text primary key)")
else:
    db = store.connect()
    jobs.consume(handle)
