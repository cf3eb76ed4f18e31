"""Charges each order, and records a refusal as a declined payment."""

import os
from urllib.error import HTTPError

from kit import BROKEN, database
from kit.web import http
from kit.workers import Sqs, main

SCHEMA = "create table orders (id text primary key, status text)"


def charge(job):
    try:
        http("POST", os.environ["PARTNER"] + "/charges", job.body, {"Idempotency-Key": job.id})
    except HTTPError as error:
        # Bug: 429 means "try again later", but it is below 500 too.
        if error.code >= 500 or (error.code == 429 and not BROKEN):
            raise
        return "declined"
    return "paid"


def work():
    db = database()
    for job in Sqs():
        db.execute("insert into orders values (%s, %s) on conflict do nothing", [job.id, charge(job)])
        job.ack()


main(globals())
