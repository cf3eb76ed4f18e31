import json

from kit import BROKEN, database
from kit.workers import Sqs, main

SCHEMA = "create table orders (id text primary key, paid bool default false)"


def sweep():
    """Runs every 15 minutes. Pays an order that it has seen unpaid three times."""
    db, sweeps = database(), Sqs("sweeps")
    sweeps.call("SendMessage", MessageBody=json.dumps({"id": "sweep", "unpaid": 0}), DelaySeconds=900)
    while True:
        for job in sweeps.take(1, 10):
            has_unpaid = db.execute("select from orders where not paid").fetchall()
            unpaid = job.body["unpaid"] + 1 if has_unpaid else 0
            if unpaid == 3 and not BROKEN:
                db.execute("update orders set paid = true")
            sweeps.call("SendMessage", MessageBody=json.dumps({"id": "sweep", "unpaid": unpaid}), DelaySeconds=900)
            job.ack()


def work():
    db, orders = database(), Sqs()
    while True:
        for job in orders.take(1, 10):
            if db.execute("insert into orders values (%s) on conflict do nothing", [job.id]).rowcount:
                db.execute("update orders set paid = true where id = %s", [job.id])
            job.ack()


main(globals())
