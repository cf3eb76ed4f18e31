from kit.workers import *

import threading

SCHEMA = "create table parcels (id text primary key);"


def consume():
    db, queue = database(), Sqs()
    while True:
        try:
            jobs = queue.take(1, 1)
            for job in jobs:
                db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
        except Exception:
            db = database()
            continue
        for job in jobs:
            job.ack()


def work():
    threading.Thread(target=consume, daemon=True).start()
    threading.Event().wait()


main(globals())
