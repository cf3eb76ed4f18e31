"""Charges an order, marks it, and writes its parcel. The broken variant obeys SIGTERM between any two steps."""

import signal
import sys
import threading

from kit import BROKEN, database
from kit.workers import Sqs, main, partner

SCHEMA = "create table inbox (id text primary key); create table parcels (id text primary key)"
stopping = threading.Event()


def obey():
    if BROKEN and stopping.is_set():
        sys.exit()


def work():
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    db, queue = database(), Sqs()
    while not stopping.is_set():
        for job in queue.take(1, 1):
            partner("/charges", job.body, key=job.id)
            obey()
            if db.execute("insert into inbox values (%s) on conflict do nothing", [job.id]).rowcount:
                obey()
                db.execute("insert into parcels values (%s)", [job.id])
            job.ack()


main(globals())
