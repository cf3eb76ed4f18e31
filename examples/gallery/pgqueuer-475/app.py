import asyncio, os, sys
from datetime import timedelta

import asyncpg
from pgqueuer import PgQueuer
from pgqueuer.db import AsyncpgDriver
from pgqueuer.queries import Queries

import shop


async def connect():
    return AsyncpgDriver(await asyncpg.connect(os.environ["DATABASE_URL"]))


async def prepare():
    await Queries(await connect()).install()


async def enqueue(order):
    await Queries(await connect()).enqueue("charge", order.encode())


async def worker():
    queuer = PgQueuer(await connect())

    @queuer.entrypoint("charge", concurrency_limit=2, retry_timer=timedelta(seconds=2))
    async def charge(job):
        await asyncio.to_thread(shop.charge, job.payload.decode())

    await queuer.run(dequeue_timeout=timedelta(seconds=1), batch_size=1)


if sys.argv[1] == "api":
    shop.serve(lambda order: asyncio.run(enqueue(order)))
else:
    asyncio.run({"prepare": prepare, "worker": worker}[sys.argv[1]]())
