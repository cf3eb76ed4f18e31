"""Books a pickup for each message of an SQS queue. With `PAUSE=yes`, it receives nothing while the courier is down."""

import os
import time

from kit.workers import Sqs, partner


def wait_for_courier():
    while True:
        try:
            partner("/health", {}, method="GET")
            return
        except OSError:
            time.sleep(5)


queue = Sqs()
while True:
    for job in queue.take(1, 10):
        try:
            partner("/bookings", job.body, key=job.id)
            job.ack()
        except OSError:
            queue.call("ChangeMessageVisibility", ReceiptHandle=job.receipt, VisibilityTimeout=5)
            if os.environ["PAUSE"] == "yes":
                wait_for_courier()
