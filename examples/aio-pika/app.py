"""aio-pika: a consumer that calls a payment service for each job."""
import asyncio, json, os, urllib.request

import aio_pika


def charge(job):
    urllib.request.urlopen(os.environ["SERVICE_URL"] + "/charges", json.dumps({"job": job}).encode())


async def handle(message):
    async with message.process():
        await asyncio.to_thread(charge, json.loads(message.body)["job"])


async def main():
    connection = await aio_pika.connect_robust(os.environ["AMQP_URL"], reconnect_interval=0.2)
    channel = await connection.channel()
    await channel.set_qos(prefetch_count=1)
    dead_letters = await channel.declare_exchange("dead-letters", "fanout", durable=True)
    failed = await channel.declare_queue("failed", durable=True)
    await failed.bind(dead_letters)
    jobs = await channel.declare_queue("jobs", durable=True, arguments={"x-dead-letter-exchange": "dead-letters"})
    await jobs.consume(handle)
    await asyncio.Future()


asyncio.run(main())
