import asyncio, os

from taskiq_aio_pika import AioPikaBroker

import shop

broker = AioPikaBroker(os.environ["AMQP_URL"])
charge = broker.task(task_name="charge")(shop.charge)


async def enqueue(order):
    await broker.startup()
    await charge.kiq(order)
    await broker.shutdown()


if __name__ == "__main__":
    shop.serve(lambda order: asyncio.run(enqueue(order)))
