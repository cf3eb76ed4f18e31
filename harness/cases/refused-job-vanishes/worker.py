"""Charges a customer, and then orders a shipment."""

from kit import BROKEN, database
from kit.workers import Sqs, main, partner

SCHEMA = "create table failures (order_id text primary key, step text)"


def handle(db, job):
    for path in ["/charges", "/shipments"]:
        if partner(path, job.body, key=job.id + path) == 400:
            # Bug: the customer has paid, and nothing says that the order will not ship.
            if not (BROKEN and path == "/shipments"):
                db.execute("insert into failures values (%s, %s) on conflict do nothing", [job.id, path])
            return


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
