"""Stores an order, acknowledges its message, and then packs it. A scheduled job packs the orders that were left."""

from kit import BROKEN, database
from kit.workers import Sqs, main

SCHEMA = "create table orders (id text primary key, status text not null)"


def work():
    db = database()
    for job in Sqs():
        if job.body.get("sweep"):
            # Bug: no order has that status.
            db.execute("update orders set status = 'packed' where status = %s", ["pending" if BROKEN else "new"])
            job.ack()
        else:
            db.execute("insert into orders values (%s, 'new') on conflict do nothing", [job.id])
            job.ack()
            db.execute("update orders set status = 'packed' where id = %s", [job.id])


main(globals())
