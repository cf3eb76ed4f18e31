import asyncio, json, os

import psycopg
from aiokafka import AIOKafkaConsumer, TopicPartition


async def store(consumer, record):
    async with await psycopg.AsyncConnection.connect(os.environ["DATABASE_URL"], autocommit=True) as database:
        await database.execute("insert into payments values (%(id)s, %(amount)s) on conflict do nothing", json.loads(record.value))
    await consumer.commit({TopicPartition(record.topic, record.partition): record.offset + 1})


async def main():
    consumer = AIOKafkaConsumer("payments", bootstrap_servers=os.environ["KAFKA"], group_id="billing", enable_auto_commit=False)
    async with consumer, asyncio.TaskGroup() as tasks:
        async for record in consumer:
            tasks.create_task(store(consumer, record))


asyncio.run(main())
