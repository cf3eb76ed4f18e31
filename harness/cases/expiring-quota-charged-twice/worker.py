"""Records a call, and adds its units to a monthly counter in Redis."""

from kit import BROKEN, database
from kit.workers import Sqs, cache, main

SCHEMA = "create table calls (id text primary key)"

MONTH = 30 * 86400
ONCE = """
if redis.call('SET', KEYS[2], 1, 'NX', 'EX', ARGV[1]) then
    redis.call('INCRBY', KEYS[1], 5)
    redis.call('EXPIRE', KEYS[1], ARGV[1])
end
"""


def handle(db, job):
    db.execute("insert into calls values (%s) on conflict do nothing", [job.id])
    if BROKEN:
        # Bug: every attempt adds the units.
        cache().pipeline().incrby("usage:acme", 5).expire("usage:acme", MONTH).execute()
    else:
        cache().eval(ONCE, 2, "usage:acme", f"counted:{job.id}", MONTH)


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
