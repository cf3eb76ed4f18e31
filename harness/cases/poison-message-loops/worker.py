"""Counts failed attempts only in its error handler, which a crash never reaches."""

from collections import Counter

from kit.workers import Sqs, partner

failures = Counter()
for job in Sqs():
    try:
        is_charged = partner("/charges", job.body, key=job.id) < 300
    except OSError:
        is_charged = False
    if not is_charged:
        failures[job.id] += 1
        if failures[job.id] < 20:
            continue
        Sqs("dead").send(job.id)
    job.ack()
