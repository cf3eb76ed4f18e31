import os, sys

from redis import Redis
from rq import Queue, Worker

import shop

queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))


def enqueue(order):
    # With these IDs, a repeated request replaces the jobs instead of adding more.
    check = queue.enqueue(len, order, job_id=f"check-{order}")
    queue.enqueue(shop.charge, order, job_id=f"charge-{order}", depends_on=check)


if sys.argv[1] == "api":
    shop.serve(enqueue)
else:
    Worker([queue], connection=queue.connection).work()
