import signal

from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    def cancel(*_):
        raise TimeoutError

    stop = []
    signal.signal(signal.SIGALRM, cancel)
    signal.signal(signal.SIGTERM, lambda *_: (stop.append(1), signal.alarm(1)))
    db, orders = database(), List()
    while not stop:
        for job in orders.take(1, 1):
            try:
                db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
            except TimeoutError:
                db.close()
            job.ack()


main(globals())
