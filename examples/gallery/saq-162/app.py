import asyncio, os, sys

from saq import Queue

import shop


async def charge(context, *, order):
    await asyncio.to_thread(shop.charge, order)


async def with_queue(action):
    queue = Queue.from_url(os.environ["DATABASE_URL"], min_size=2)
    await queue.connect()
    try:
        await action(queue)
    finally:
        await queue.disconnect()


def enqueue(order):
    # A negative `ttl` deletes the job when it has finished.
    asyncio.run(with_queue(lambda queue: queue.enqueue("charge", key=order, order=order, retries=5, ttl=-1)))


settings = {"queue": Queue.from_url(os.environ["DATABASE_URL"]), "functions": [charge], "concurrency": 1, "timers": {"sweep": 2}}

if sys.argv[1] == "api":
    shop.serve(enqueue)
elif sys.argv[1] == "prepare":
    asyncio.run(with_queue(lambda queue: queue.init_db()))
