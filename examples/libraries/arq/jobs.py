import asyncio

from arq import Retry, create_pool

import shop


async def ship(_context, reference):
    try:
        await asyncio.to_thread(shop.ship, reference)
    except Exception as error:
        raise Retry(defer=120) from error


class WorkerSettings:
    functions = [ship]
    # A crash uses up a try of every job in flight.
    max_jobs = 10 if shop.IS_BROKEN else 1


async def enqueue(reference):
    async with await create_pool() as pool:
        # arq takes a failed transaction for a duplicate, and then returns None.
        if await pool.enqueue_job("ship", reference) is None:
            raise OSError("cannot enqueue the job")


def serve():
    shop.serve(lambda reference: asyncio.run(enqueue(reference)))
