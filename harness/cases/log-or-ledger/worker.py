"""Logs to a file that is opened at its first record, and books each order in a ledger that is opened at startup."""

import logging

from kit import BROKEN, database
from kit.workers import Sqs, main

SCHEMA = "create table payments (id text primary key)"


def handle(db, ledger, job):
    logging.getLogger("worker").info("started %s", job.id)
    db.execute("insert into payments values (%s) on conflict do nothing", [job.id])
    line = f"{job.id},40.00\n"
    ledger.seek(0)
    # Bug: every attempt books the order.
    if BROKEN or line not in ledger.readlines():
        ledger.write(line)


def work():
    log = logging.FileHandler("worker.txt", delay=True)
    logging.basicConfig(level="INFO", format="%(asctime)s %(levelname)s %(message)s", handlers=[log])
    db = database()
    with open("ledger.csv", "a+", buffering=1) as ledger:
        for job in Sqs():
            handle(db, ledger, job)
            job.ack()


main(globals())
