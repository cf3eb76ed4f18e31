import asyncio, json, os

import aio_pika

import shop


async def handle(message):
    async with message.process(requeue=True):
        await asyncio.to_thread(shop.charge, json.loads(message.body)["order"])


async def main():
    connection = await aio_pika.connect_robust(os.environ["AMQP_URL"] + "?heartbeat=1&reconnect_interval=0.5", timeout=3)
    channel = await connection.channel()
    queue = await channel.declare_queue("orders", durable=True)
    await queue.consume(handle)
    await asyncio.Future()


asyncio.run(main())
