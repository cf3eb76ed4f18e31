"""Sends an idempotency key, but makes a new one on each attempt."""

import uuid

from kit.workers import Sqs, partner

for job in Sqs():
    try:
        partner("/charges", job.body, key=str(uuid.uuid4()))
    except OSError:
        continue
    job.ack()
