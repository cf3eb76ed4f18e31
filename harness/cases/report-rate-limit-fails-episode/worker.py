"""Asks a service to detect the advertisements in each episode, and records the episode's status."""

import os
from urllib.error import HTTPError

from kit import BROKEN, database
from kit.web import http
from kit.workers import Sqs, main

SCHEMA = "create table episodes (id text primary key, status text not null)"


def is_temporary(error):
    if not isinstance(error, HTTPError):
        return True
    # Bug: a rate limit counts as a permanent failure.
    return error.code >= 500 or (error.code == 429 and not BROKEN)


def work():
    db = database()
    for job in Sqs("episodes"):
        status = "processed"
        try:
            http("POST", os.environ["PARTNER"] + "/detections", job.body, {"Idempotency-Key": job.id}, timeout=20)
        except OSError as error:
            if is_temporary(error):
                continue
            status = "failed"
        db.execute("insert into episodes values (%s, %s) on conflict do nothing", [job.id, status])
        job.ack()


main(globals())
