import os
from redis import Redis
from rq import Queue, Retry
from partner import post

queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))


def ship(order, carrier="post"):
    post("/parcels", order=order, carrier=carrier)


def place(order):
    queue.enqueue(ship, order, carrier="post", retry=Retry(3, [10, 30, 60]))
