"""Two threads render reports, which takes 45 seconds.

LEASE is the visibility timeout. GUARD says what prevents a second report: `memory` or an idempotency `key`.
"""

import os
import threading
import time

from kit.workers import Sqs, partner

HAS_KEY = os.environ["GUARD"] == "key"
queue, done = Sqs(), set()


def render(job):
    if HAS_KEY or job.id not in done:
        time.sleep(45)
        partner("/reports", job.body, key=job.id if HAS_KEY else None)
        done.add(job.id)
    job.ack()


def listen():
    while True:
        try:
            reply = queue.call("ReceiveMessage", VisibilityTimeout=int(os.environ["LEASE"]), WaitTimeSeconds=10, AttributeNames=["All"])
            for message in reply.get("Messages", []):
                render(queue.job(message))
        except OSError:
            time.sleep(1)


threading.Thread(target=listen, daemon=True).start()
listen()
