"""Delivers the webhooks in a table. Each job has a limit of two retries, and expires after a minute."""

import time

from kit import BROKEN, database
from kit.workers import main, partner

SCHEMA = """create table jobs (
    id bigserial primary key, body jsonb not null, state text not null default 'waiting', retries int not null default 0,
    retry_limit int not null default 2, start_after timestamptz not null default '-infinity', expires_at timestamptz)"""
CLAIM = """update jobs set state = 'active', expires_at = now() + interval '1 minute' where id = (
    select id from jobs where state = 'waiting' and start_after <= now() order by id limit 1 for update skip locked)
    returning id, body"""
FINISH = "update jobs set state = %s, expires_at = null where id = %s"
RETRY = """update jobs set state = case when retries < retry_limit then 'waiting' else 'failed' end,
    retries = retries + 1, start_after = now() + interval '3 minutes', expires_at = null where state = 'active'"""


def deliver(db, job, body):
    try:
        status = partner("/hooks", body, key=body["id"])
    except OSError:
        if BROKEN:
            db.execute(FINISH, ["failed", job])  # Bug: the retry limit applies only to jobs that expire.
        else:
            db.execute(RETRY + " and id = %s", [job])
    else:
        db.execute(FINISH, ["completed" if status < 400 else "failed", job])


def work():
    db = database()
    while True:
        db.execute(RETRY + " and expires_at < now()")
        while row := db.execute(CLAIM).fetchone():
            deliver(db, *row)
        time.sleep(0.2)


main(globals())
