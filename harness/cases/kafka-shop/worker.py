import asyncio, json

import psycopg
from aiokafka import AIOKafkaConsumer


async def reserve(database, order):
    [amount] = await (await database.execute("select amount from stock")).fetchone()
    await database.execute("update stock set amount = %s", [amount - 1])


async def audit(database, order):
    await database.execute("insert into seen values (%(id)s) on conflict do nothing", order)


async def consume(group, handle):
    database = await psycopg.AsyncConnection.connect("postgresql://shop@localhost/shop", autocommit=True)
    async with AIOKafkaConsumer("orders", group_id=group) as consumer:
        async for record in consumer:
            await handle(database, json.loads(record.value))


async def main():
    await asyncio.gather(consume("stock", reserve), consume("audit", audit))


asyncio.run(main())
