"""Asks for an invoice through a queue whose consumers read the tenant from an attribute."""

from kit import BROKEN, database
from kit.workers import Sqs, main

SCHEMA = "create table orders (id text primary key, tenant text)"


def work():
    db, invoices = database(), Sqs("invoices")
    for job in Sqs():
        # Bug: `do nothing` returns no row to a retry.
        conflict = "do nothing" if BROKEN else "(id) do update set id = excluded.id"
        row = db.execute(f"insert into orders values (%s, 'acme') on conflict {conflict} returning tenant", [job.id]).fetchone()
        values = {"tenant": row[0] if row else "default", "attempt": "second" if job.again else "first"}
        attributes = {name: {"DataType": "String", "StringValue": value} for name, value in values.items()}
        invoices.call("SendMessage", MessageBody=job.id, MessageAttributes=attributes)
        job.ack()


main(globals())
