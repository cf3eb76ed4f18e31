"""Reads a customer and then an address, and stores a parcel."""

from kit import BROKEN, database
from kit.workers import Sqs, main

SCHEMA = """
create table customers as select 'ada' as name;
create table addresses as select 'ada' as customer, 'Main St' as street;
create table parcels (order_id text primary key, street text);
"""

# Bug: any error of the second read counts as "no address".
NO_ADDRESS = Exception if BROKEN else TypeError


def handle(db, job):
    [name] = db.execute("select name from customers").fetchone()
    try:
        [street] = db.execute("select street from addresses where customer = %s", [name]).fetchone()
    except NO_ADDRESS:
        return
    db.execute("insert into parcels values (%s, %s) on conflict do nothing", [job.id, street])


def work():
    db = database()
    for job in Sqs():
        handle(db, job)
        job.ack()


main(globals())
