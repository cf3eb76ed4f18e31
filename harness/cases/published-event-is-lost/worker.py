"""Stores an order, and then tells the warehouse through Redis and through PostgreSQL."""

from kit import VARIANT, database
from kit.workers import Sqs, cache, main

SCHEMA = "create table orders (id text primary key)"


def handle(db, job):
    is_new = db.execute("insert into orders values (%s) on conflict do nothing", [job.id]).rowcount
    # Bug: a retry finds the order, and sends nothing.
    if is_new or VARIANT != "skips-publish":
        cache().publish("order-placed", job.id if is_new or VARIANT != "changes-content" else "None")
    if is_new or VARIANT != "skips-notify":
        db.execute("select pg_notify('order_placed', %s)", [job.id])


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
