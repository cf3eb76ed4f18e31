"""Ships an order. If the carrier fails, it writes to the database before the job is retried."""

from kit import VARIANT, database
from kit.workers import Sqs, main, partner

SCHEMA = """
create table orders (id text primary key, is_shipped boolean, is_suspended boolean not null default false);
create table errors (order_id text, message text);
create table refunds (order_id text primary key, amount int);
"""

ON_ERROR = {
    "logs": "insert into errors values (%s, 'the carrier has not answered')",
    # Bug: the retry ships the order, and neither of these is taken back.
    "refunds": "insert into refunds values (%s, 40) on conflict do nothing",
    "suspends": "update orders set is_suspended = true where id = %s",
}


def handle(db, job):
    db.execute("insert into orders (id) values (%s) on conflict do nothing", [job.id])
    try:
        partner("/shipments", job.body, key=job.id)
    except OSError:
        db.execute(ON_ERROR[VARIANT], [job.id])
        raise
    db.execute("update orders set is_shipped = true where id = %s", [job.id])


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
