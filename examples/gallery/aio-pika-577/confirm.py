"""Suspends RabbitMQ until the worker's heartbeats time out, and then submits a job."""
import asyncio, json, os, signal, time

import aio_pika

import testbed


async def publish(order):
    async with await aio_pika.connect(os.environ["AMQP_URL"]) as connection:
        channel = await connection.channel()
        await channel.declare_queue("orders", durable=True)
        await channel.default_exchange.publish(aio_pika.Message(json.dumps({"order": order}).encode()), "orders")


broker = testbed.rabbitmq()
shop = testbed.Shop(api=None)
testbed.Process("python3 app.py")
asyncio.run(publish("first"))
shop.wait_for_charge("first")
broker.signal(signal.SIGSTOP)
time.sleep(12)  # The length of the outage.
broker.signal(signal.SIGCONT)
asyncio.run(publish("later"))
shop.report("later", within=25)
