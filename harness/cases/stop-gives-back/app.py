import signal

from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    stop = []
    signal.signal(signal.SIGTERM, lambda *_: stop.append(1))
    db, orders = database(), List()
    while not stop:
        jobs = orders.batch(10)
        while jobs and not stop:
            job = jobs.pop(0)
            db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
            job.ack()
    while orders.redis.lmove("orders:doing", "orders", "RIGHT", "LEFT"):
        pass


main(globals())
