import asyncio, os, sys

from faststream import FastStream
from faststream.redis import RedisBroker, StreamSub

import shop

broker = RedisBroker(os.environ["REDIS_URL"])


async def enqueue(order):
    async with RedisBroker(os.environ["REDIS_URL"]) as publisher:
        await publisher.publish(order, stream="orders")


@broker.subscriber(stream=StreamSub("orders", group="workers", consumer="reader", polling_interval=500))
@broker.subscriber(stream=StreamSub("orders", group="workers", consumer="claimer", polling_interval=500, min_idle_time=2000))
def charge(order: str):
    shop.charge(order)


if sys.argv[1] == "api":
    shop.serve(lambda order: asyncio.run(enqueue(order)))
else:
    asyncio.run(FastStream(broker).run())
