"""One thread admits an order every five seconds. Another charges each order, without a timeout."""

import http.client
import os
import threading
import time
from urllib.parse import urlsplit

from kit.workers import Sqs


def admit() -> None:
    for job in Sqs("intake"):
        Sqs("orders").send(job.id)
        job.ack()
        time.sleep(5)


threading.Thread(target=admit, daemon=True).start()
for job in Sqs("orders"):
    connection = http.client.HTTPConnection(urlsplit(os.environ["PARTNER"]).netloc)
    connection.request("POST", "/charges", job.id, {"Idempotency-Key": job.id})
    connection.getresponse().read()
    job.ack()
