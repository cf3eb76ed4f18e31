import asyncio, os

from saq import Queue

import shop


async def charge(context, *, order):
    await asyncio.to_thread(shop.charge, order)


async def enqueue(order):
    queue = Queue.from_url(os.environ["REDIS_URL"])
    await queue.enqueue("charge", key=order, order=order, timeout=3, retries=5)
    await queue.disconnect()


settings = {"queue": Queue.from_url(os.environ["REDIS_URL"]), "functions": [charge], "concurrency": 1, "timers": {"sweep": 1}}

if __name__ == "__main__":
    shop.serve(lambda order: asyncio.run(enqueue(order)))
