"""Runs each job of a batch in a thread."""

import time
from concurrent.futures import ThreadPoolExecutor

from kit import database
from kit.workers import Sqs, main, partner

SCHEMA = """
create table parcels (id text primary key);
create table failures (id text primary key);
create table stock as select 10 as copies;
"""


def ship(job):
    is_charged = partner("/charges", job.body, key=job.id) < 300
    with database() as db, db.transaction():
        if not is_charged:
            db.execute("insert into failures values (%s) on conflict do nothing", [job.id])
        elif db.execute("insert into parcels values (%s) on conflict do nothing", [job.id]).rowcount:
            [copies] = db.execute("select copies from stock").fetchone()
            time.sleep(0.6)  # The harness keeps jobs apart only for shorter pauses.
            db.execute("update stock set copies = %s", [copies - 1])  # Bug: another job may have changed it.
    job.ack()


def work():
    queue = Sqs()
    while True:
        with ThreadPoolExecutor(5) as threads:
            for job in queue.take(5, 1):
                threads.submit(ship, job)


main(globals())
