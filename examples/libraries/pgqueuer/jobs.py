import asyncio
from contextlib import asynccontextmanager
from datetime import timedelta

import asyncpg
from pgqueuer import PgQueuer
from pgqueuer.db import AsyncpgDriver
from pgqueuer.errors import RetryRequested
from pgqueuer.queries import Queries

import shop


@asynccontextmanager
async def connect():
    async with asyncpg.create_pool(shop.DATABASE, min_size=1) as pool, pool.acquire() as connection:
        yield AsyncpgDriver(connection)


async def work():
    async with asyncpg.create_pool(shop.DATABASE, min_size=2) as pool:
        queue = PgQueuer.from_asyncpg_pool(pool)

        @queue.entrypoint("ship")
        async def ship(job):
            try:
                await asyncio.to_thread(shop.ship_or_quarantine, job.payload.decode())
            except Exception as error:
                raise RetryRequested(timedelta(seconds=5)) from error

        await queue.run()


async def enqueue(reference):
    async with connect() as driver:
        await Queries(driver).enqueue("ship", reference.encode())


def serve():
    shop.serve(lambda reference: asyncio.run(enqueue(reference)))


if __name__ == "__main__":
    asyncio.run(work())
