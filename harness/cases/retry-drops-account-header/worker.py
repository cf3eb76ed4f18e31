"""Pays a seller through a provider that takes the seller's account in a header."""

import os

from kit import BROKEN, database
from kit.web import http
from kit.workers import Sqs, main

SCHEMA = "create table payouts (id text primary key, account text)"


def handle(db, job):
    # Bug: `do nothing` returns no row to a retry.
    conflict = "do nothing" if BROKEN else "(id) do update set id = excluded.id"
    insert = f"insert into payouts values (%s, 'seller') on conflict {conflict} returning account"
    row = db.execute(insert, [job.id]).fetchone()
    headers = {"Idempotency-Key": job.id, "X-Try": "2" if job.again else "1"} | ({"On-Behalf-Of": row[0]} if row else {})
    http("POST", os.environ["PARTNER"] + "/payouts", job.body, headers)


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
