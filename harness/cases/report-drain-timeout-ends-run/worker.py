"""Executes the runs in a table, which take 45 seconds each. After SIGTERM, a run has three seconds to finish."""

import signal
import time
from types import SimpleNamespace

from kit import BROKEN, database
from kit.workers import main, partner

SCHEMA = """create table runs (
    id bigserial primary key, body jsonb not null, status text not null default 'pending',
    retries int not null default 0, run_at timestamptz not null default '-infinity', leased_until timestamptz)"""
CLAIM = """update runs set status = 'running', leased_until = now() + interval '2 minutes' where id = (
    select id from runs where status = 'pending' and run_at <= now() order by id limit 1 for update skip locked)
    returning id, body"""
RELEASE = "update runs set status = %s, leased_until = null where id = %s"
RETRY = """update runs set status = case when retries < 3 then 'pending' else 'error' end,
    retries = retries + 1, run_at = now() + interval '2 minutes', leased_until = null where status = 'running'"""
worker = SimpleNamespace(is_draining=False, is_busy=False)


class Cancelled(Exception):
    pass


def drain(*_):
    worker.is_draining = True
    signal.alarm(3)


def cancel(*_):
    if worker.is_busy:
        raise Cancelled


def execute(body):
    worker.is_busy = True
    try:
        time.sleep(45)
        return "success" if partner("/answers", body, key=body["id"]) < 400 else "error"
    finally:
        worker.is_busy = False


def work():
    signal.signal(signal.SIGTERM, drain)
    signal.signal(signal.SIGALRM, cancel)
    db = database()
    while not worker.is_draining:
        db.execute(RETRY + " and leased_until < now()")
        if not (row := db.execute(CLAIM).fetchone()):
            time.sleep(0.2)
            continue
        run, body = row
        try:
            db.execute(RELEASE, [execute(body), run])
        except Cancelled:
            # Bug: `interrupted` is final. Recovery takes back only a `running` row whose lease has ended.
            db.execute(RELEASE, ["interrupted" if BROKEN else "pending", run])
        except OSError:
            db.execute(RETRY + " and id = %s", [run])


main(globals())
