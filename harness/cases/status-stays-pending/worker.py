"""Indexes a document, and keeps its status in Redis."""

import sys
import threading

from kit import BROKEN
from kit.workers import Sqs, cache, main, partner

statuses = cache()


def submit():
    statuses.set(f"job:{sys.argv[2]}", "pending")
    Sqs().send(sys.argv[2])


def reconcile():
    for job in Sqs("dead"):
        statuses.set(f"job:{job.id}", "failed")
        job.ack()


def work():
    # Bug: without this thread, nothing updates the status of a dead letter.
    if not BROKEN:
        threading.Thread(target=reconcile, daemon=True).start()
    for job in Sqs():
        if partner("/index", job.body, key=job.id) < 300:
            statuses.set(f"job:{job.id}", "done")
            job.ack()


main(globals())
