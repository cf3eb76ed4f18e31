"""Reserves stock for the lines of an order. A deadlock marks the order as failed."""

from kit import BROKEN, database
from kit.workers import Sqs, main
from psycopg.errors import DeadlockDetected

SCHEMA = """
create table orders (id text primary key, state text);
create table stock (item text primary key, free int);
insert into stock values ('cup', 50), ('pot', 50);
"""


def handle(db, job):
    lines = ["pot", "cup"] if job.id.endswith("2") else ["cup", "pot"]
    try:
        with db.transaction():
            if db.execute("insert into orders values (%s, 'reserved') on conflict do nothing", [job.id]).rowcount:
                # Bug: two orders can lock the same rows in opposite order.
                for item in lines if BROKEN else sorted(lines):
                    db.execute("update stock set free = free - 1 where item = %s", [item])
    except DeadlockDetected:
        db.execute("insert into orders values (%s, 'failed') on conflict do nothing", [job.id])


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
