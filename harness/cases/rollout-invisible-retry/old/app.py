import os
from redis import Redis
from rq import Queue, Retry
from partner import post

queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))


def ship(order):
    post("/parcels", order=order, carrier="post")


def place(order):
    queue.enqueue(ship, order, retry=Retry(3, [10, 30, 60]))
