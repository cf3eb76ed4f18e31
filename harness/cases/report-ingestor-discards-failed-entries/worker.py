"""An ingestor sends the reviews of each page to a queue in one batch, and a processor stores them."""

import json
import time

from kit import BROKEN, database
from kit.workers import Sqs, main

SCHEMA = "create table reviews (page text, review text, primary key (page, review))"


def send(queue, entries):
    """Returns whether the queue has accepted every entry."""
    for attempt in range(3):
        time.sleep(attempt)
        reply = queue.call("SendMessageBatch", Entries=entries)
        if BROKEN:
            return True  # Bug: the reply is discarded, and with it the list of failed entries.
        failed = {entry["Id"] for entry in reply.get("Failed", [])}
        if not (entries := [entry for entry in entries if entry["Id"] in failed]):
            return True
    return False


def ingest():
    reviews = Sqs("reviews")
    for page in Sqs("pages"):
        bodies = [json.dumps({"id": page.id, "review": review}) for review in page.body["reviews"]]
        if send(reviews, [{"Id": str(index), "MessageBody": body} for index, body in enumerate(bodies)]):
            page.ack()


def process():
    db = database()
    for job in Sqs("reviews"):
        db.execute("insert into reviews values (%s, %s) on conflict do nothing", [job.id, job.body["review"]])
        job.ack()


main(globals())
