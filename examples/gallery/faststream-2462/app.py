import asyncio, os, sys

from faststream import FastStream
from faststream.redis import RedisBroker

import shop

broker = RedisBroker(os.environ["REDIS_URL"])


async def enqueue(order):
    async with RedisBroker(os.environ["REDIS_URL"]) as publisher:
        await publisher.publish(order, list="orders")


@broker.subscriber(list="orders")
def charge(order: str):
    shop.charge(order)


if sys.argv[1] == "api":
    shop.serve(lambda order: asyncio.run(enqueue(order)))
else:
    asyncio.run(FastStream(broker).run())
