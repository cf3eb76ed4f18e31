"""A Celery task with the settings that return its message to the queue when its process dies."""

import os
import sys
from urllib.error import HTTPError

from celery import Celery
from celery.exceptions import Reject
from kit import BROKEN
from kit.web import http
from kit.workers import cache
from kombu import Queue
from redis import RedisError

MAX_STARTS = 3

app = Celery("tasks", broker=os.environ["AMQP_URL"])
app.conf.update(
    broker_transport_options={"confirm_publish": True},
    task_acks_late=True,
    task_acks_on_failure=False,
    task_queues=[Queue("celery", queue_arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})],
    task_reject_on_worker_lost=True,
)


def count_start(request):
    """Returns how often this message has been started. A retry is a new message."""
    key = f"starts:{request.id}:{request.retries}"
    return cache().pipeline().incr(key).expire(key, 86400).execute()[0]


@app.task(name="thumbnail", bind=True, autoretry_for=[OSError, RedisError], retry_backoff=30, retry_jitter=False, max_retries=4)
def thumbnail(task, image):
    # Bug: neither the broker nor Celery counts the deliveries of a task whose process is lost.
    if not BROKEN and count_start(task.request) > MAX_STARTS:
        raise Reject("too many starts", requeue=False)
    try:
        http("POST", os.environ["PARTNER"] + "/thumbnails", {"id": image}, {"Idempotency-Key": image}, timeout=20)
    except HTTPError as error:
        if error.code >= 500 or error.code in (408, 429):
            raise
        raise Reject("refused", requeue=False) from error


if __name__ == "__main__":
    thumbnail.delay(sys.argv[1])
