"""Commits an outbox row, sends its event to another team's queue, and marks the row."""

import uuid

from kit import VARIANT, database
from kit.workers import Sqs, main

SCHEMA = "create table outbox (id text primary key, is_sent boolean)"

MARK = "update outbox set is_sent = true where id = %s"


def handle(db, job):
    db.execute("insert into outbox values (%s, false) on conflict do nothing", [job.id])
    if db.execute("select 1 from outbox where id = %s and not is_sent", [job.id]).fetchone():
        if VARIANT == "marks-first":
            db.execute(MARK, [job.id])
        Sqs("events").send(str(uuid.uuid4()) if VARIANT == "new-id" else job.id)
        db.execute(MARK, [job.id])


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
