"""Splits each order into two parcels, and stores a label for each parcel."""

import json
import os

from kit import BROKEN
from kit.web import http
from kit.workers import Sqs, main


def split():
    for job in Sqs():
        entries = [{"Id": part, "MessageBody": json.dumps({"id": job.id, "part": part})} for part in ("books", "toys")]
        reply = Sqs("parcels").call("SendMessageBatch", Entries=entries)
        # Bug: the reply has status 200 even if it lists some entries under `Failed`.
        if BROKEN or not reply.get("Failed"):
            job.ack()


def pack():
    for job in Sqs("parcels"):
        http("PUT", f"{os.environ['FILES']}/labels/{job.id}-{job.body['part']}", b"packed")
        job.ack()


main(globals())
