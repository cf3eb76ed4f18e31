from redis import Redis
from rq import Queue, Retry

import shop


def serve():
    queue = Queue(connection=Redis())
    shop.serve(lambda reference: queue.enqueue(shop.ship, reference, retry=Retry(max=3, interval=120)))
