"""Stores the digest of a random invitation, and publishes the invitation."""

import hashlib
import secrets

from kit import BROKEN, database
from kit.workers import Sqs, main, partner

SCHEMA = "create table invitations (id text primary key, code text)"


def handle(db, job):
    code = secrets.token_hex(16)
    # Bug: a retry publishes a second code, and keeps the digest of the first.
    conflict = "do nothing" if BROKEN else "(id) do update set code = excluded.code"
    digest = hashlib.sha256(code.encode()).hexdigest()
    db.execute(f"insert into invitations values (%s, %s) on conflict {conflict}", [job.id, digest])
    partner(f"/links/{job.id}", {"code": code}, method="PUT")


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
