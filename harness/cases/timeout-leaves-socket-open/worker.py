"""Charges an order. A request that times out keeps its connection, because its exception is kept."""

import http.client
import os
from urllib.parse import urlsplit

from kit import BROKEN
from kit.workers import Sqs, main

SCHEMA = "select"


def work():
    abandoned = []
    for job in Sqs():
        connection = http.client.HTTPConnection(urlsplit(os.environ["PARTNER"]).netloc, timeout=None if BROKEN else 20)
        try:
            connection.request("POST", "/charges", job.id, {"Idempotency-Key": job.id})
            connection.getresponse().read()
        except TimeoutError:
            abandoned.append(connection)
            job.later()
        else:
            job.ack()


main(globals())
