import asyncio

import aio_pika

import shop

BROKER = "amqp://localhost:5672"


async def ship(message):
    async with message.process(requeue=True):
        try:
            await asyncio.to_thread(shop.ship_or_quarantine, message.body.decode())
        except Exception:
            # RabbitMQ delivers a requeued message again at once.
            await asyncio.sleep(10)
            raise


async def work():
    connection = await aio_pika.connect_robust(BROKER)
    channel = await connection.channel()
    await channel.set_qos(prefetch_count=1)
    queue = await channel.declare_queue("jobs", durable=True)
    await queue.consume(ship)
    await asyncio.Future()


async def enqueue(reference):
    async with await aio_pika.connect(BROKER) as connection:
        channel = await connection.channel()
        message = aio_pika.Message(reference.encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
        await channel.default_exchange.publish(message, "jobs")


def serve():
    shop.serve(lambda reference: asyncio.run(enqueue(reference)))


if __name__ == "__main__":
    asyncio.run(work())
