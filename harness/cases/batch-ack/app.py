import psycopg

from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    db, orders = database(), Sqs()
    while True:
        if jobs := orders.batch(10):
            for job in jobs:
                try:
                    db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
                except psycopg.Error as error:
                    print("failed:", error)
            orders.ack_all(jobs)


main(globals())
