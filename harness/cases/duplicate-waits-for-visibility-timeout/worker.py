"""Leaves a message until its visibility timeout ends if another worker has its job."""

from kit import database
from kit.workers import Sqs, main

SCHEMA = "create table attempts (id text); create table bookings (id text primary key)"


def work():
    db = database()
    queue = Sqs()
    while True:
        for job in queue.take(1, 10):
            if db.execute("select pg_try_advisory_lock(hashtext(%s))", [job.id]).fetchone()[0]:
                db.execute("insert into attempts values (%s)", [job.id])
                db.execute("insert into bookings values (%s) on conflict do nothing", [job.id])
                db.execute("select pg_advisory_unlock(hashtext(%s))", [job.id])
                job.ack()


main(globals())
