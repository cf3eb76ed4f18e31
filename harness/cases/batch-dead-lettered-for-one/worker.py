"""Handles a batch as a Lambda function does."""

from kit import BROKEN
from kit.workers import Sqs, partner


def charge(job):
    try:
        return partner("/charges", job.body, key=job.id) < 300
    except OSError:
        return False


queue = Sqs()
while True:
    batch = queue.take(10, 10)
    charged = [job for job in batch if charge(job)]
    if BROKEN and len(charged) < len(batch):
        continue  # Bug: one failure returns the whole batch to the queue.
    for job in charged:
        job.ack()
