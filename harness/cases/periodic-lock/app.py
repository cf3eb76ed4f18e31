from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    db, locks, orders = database(), cache(), Sqs()
    while True:
        jobs = orders.take(1, 1)
        while not locks.set("housekeeping", 1, nx=True):
            time.sleep(0.3)
        locks.delete("housekeeping")
        for job in jobs:
            db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
            job.ack()


main(globals())
