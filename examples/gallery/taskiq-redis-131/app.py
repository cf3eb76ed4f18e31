import asyncio, os

from taskiq_redis import RedisStreamBroker

import shop
from variant import SETTINGS

broker = RedisStreamBroker(os.environ["REDIS_URL"], idle_timeout=2000, xread_block=500, **SETTINGS)
charge = broker.task(task_name="charge")(shop.charge)


async def enqueue(order):
    await broker.startup()
    await charge.kiq(order)
    await broker.shutdown()


if __name__ == "__main__":
    shop.serve(lambda order: asyncio.run(enqueue(order)))
