import asyncio

from saq import Queue

import shop

REDIS = "redis://localhost:6379"


async def ship(_context, reference):
    await asyncio.to_thread(shop.ship, reference)


# A crash uses up an attempt of every job in flight.
settings = {"queue": Queue.from_url(REDIS), "functions": [ship], "concurrency": 10 if shop.IS_BROKEN else 1}


async def enqueue(reference):
    queue = Queue.from_url(REDIS)
    try:
        await queue.enqueue("ship", reference=reference, retries=4, retry_delay=120)
    finally:
        await queue.disconnect()


def serve():
    shop.serve(lambda reference: asyncio.run(enqueue(reference)))
