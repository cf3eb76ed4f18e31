"""Packs two parcels in threads. The job that finishes first notifies the customer."""
import json, os, sys, time
from concurrent.futures import ThreadPoolExecutor
import jobs, store

FIXED = os.environ.get("VARIANT") == "fixed"


def pack(job):
    with store.connect() as db:
        lock = " for update" if FIXED else ""
        db.execute("select from orders where id = %s" + lock, [job["order"]])
        if not db.execute("select count(*) from notices where id = %s", [job["order"]]).fetchone()[0]:
            time.sleep(0.05)  # Renders the notice.
            db.execute("insert into notices values (%s)", [job["order"]])


def handle(job):
    if "parcel" in job:
        return pack(job)
    db.execute("insert into orders values (%s) on conflict do nothing", [job["order"]])
    for parcel in (1, 2):
        jobs.enqueue({**job, "parcel": parcel})


if sys.argv[1:] == ["migrate"]:
    with store.connect() as db:
        db.execute("create table orders (id text primary key); create table notices (id text)")
    sys.exit()

db = store.connect()
try:
    jobs.redis("XGROUP", "CREATE", "jobs", "workers", 0, "MKSTREAM")
except RuntimeError:
    pass
with ThreadPoolExecutor(4) as threads:
    while True:
        read = jobs.redis("XREADGROUP", "GROUP", "workers", os.getpid(), "COUNT", 10, "BLOCK", 300, "STREAMS", "jobs", ">")
        entries = read[0][1] if read else []
        list(threads.map(handle, [json.loads(body) for _, (_, body) in entries]))
        for entry, _ in entries:
            jobs.redis("XACK", "jobs", "workers", entry)
