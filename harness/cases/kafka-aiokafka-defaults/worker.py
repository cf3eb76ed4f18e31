import asyncio, json, os, sys

import psycopg
from aiokafka import AIOKafkaConsumer

IS_FIXED = sys.argv[1] == "fixed"


async def main():
    database = await psycopg.AsyncConnection.connect(os.environ["DATABASE_URL"], autocommit=True)
    settings = {"enable_auto_commit": False, "group_instance_id": "billing-0"} if IS_FIXED else {}
    async with AIOKafkaConsumer("payments", bootstrap_servers=os.environ["KAFKA"], group_id="billing", **settings) as consumer:
        async for record in consumer:
            payment = json.loads(record.value)
            await database.execute("insert into payments values (%(id)s, %(amount)s) on conflict do nothing", payment)
            if IS_FIXED:
                await consumer.commit()


asyncio.run(main())
