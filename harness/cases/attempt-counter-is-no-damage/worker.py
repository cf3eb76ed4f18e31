"""Counts its attempts in the job's own row, as a number and inside a binary column, and credits an account."""

import json

from kit import BROKEN, database
from kit.workers import ACCOUNTS, CREDIT, Sqs, main

SCHEMA = ACCOUNTS + "create table runs (id text primary key, attempts int, data bytea, done boolean)"

START = """
insert into runs values (%s, 1, %s, false)
on conflict (id) do update set attempts = runs.attempts + 1, data = excluded.data
"""


def handle(db, job):
    db.execute(START, [job.id, json.dumps({"tries": 2 if job.again else 1}).encode()])
    with db.transaction():
        is_first = db.execute("update runs set done = true where id = %s and not done", [job.id]).rowcount
        # Bug: every attempt credits the account.
        if is_first or BROKEN:
            db.execute(CREDIT)


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
