"""Polls for batches as Lambda does. The handler runs in a child process, so its crash is only an error."""

import os

from kit import BROKEN
from kit.workers import Sqs, partner


def ship(job):
    """Returns whether the order was shipped."""
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    try:
        os._exit(partner("/shipments", job.body, key=job.id) >= 400)
    finally:
        os._exit(1)


def handle(batch):
    """Returns the messages to delete."""
    if BROKEN:
        # Bug: without a partial response, the first error ends the invocation and returns the whole batch.
        return batch if all(map(ship, batch)) else []
    return list(filter(ship, batch))


queue = Sqs()
while True:
    for job in handle(queue.take(10, 10)):
        job.ack()
