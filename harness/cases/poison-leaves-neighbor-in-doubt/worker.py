"""Charges the orders of a batch two at a time, at a service that cannot recognize a repeat."""

from itertools import batched

from kit import BROKEN, database
from kit.workers import Sqs, main, partner

SCHEMA = "create table intents (id text primary key); create table paid (id text primary key); create table quarantine (id text primary key)"


def handle(db, jobs):
    begun = []
    for job in jobs:
        if db.execute("select from paid where id = %s", [job.id]).rowcount:
            job.ack()
        elif db.execute("select from intents where id = %s", [job.id]).rowcount or BROKEN and job.again:
            # Bug, if broken: a message is also set aside if its charge has not begun.
            db.execute("insert into quarantine values (%s) on conflict do nothing", [job.id])
            job.ack()
        else:
            db.execute("insert into intents values (%s)", [job.id])
            begun.append(job)
    for job in begun:
        partner("/charges", job.body)
        db.execute("insert into paid values (%s)", [job.id])
        job.ack()


def work():
    db, queue = database(), Sqs()
    while True:
        for jobs in batched(queue.batch(10), 2):
            handle(db, jobs)


main(globals())
