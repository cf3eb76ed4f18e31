"""Charges each order, and returns its message to the queue after an error."""

from kit import BROKEN
from kit.workers import Sqs, partner

queue = Sqs()
for job in queue:
    try:
        partner("/charges", job.body, key=job.id)
    except OSError:
        # Bug: without a delay, the five receives are used up within a second.
        queue.call("ChangeMessageVisibility", ReceiptHandle=job.receipt, VisibilityTimeout=0 if BROKEN else 120)
    else:
        job.ack()
