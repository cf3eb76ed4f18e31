import asyncio, threading

from taskiq import SimpleRetryMiddleware
from taskiq_redis import RedisStreamBroker

import shop

broker = RedisStreamBroker("redis://localhost:6379").with_middlewares(SimpleRetryMiddleware())


@broker.task(retry_on_error=True, max_retries=4)
async def ship(reference):
    try:
        await asyncio.to_thread(shop.ship_or_quarantine, reference)
    except Exception:
        # Without a scheduler, a retry comes at once.
        await asyncio.sleep(120)
        raise


def serve():
    # The broker's connections belong to one event loop.
    loop = asyncio.new_event_loop()
    loop.run_until_complete(broker.startup())
    threading.Thread(target=loop.run_forever, daemon=True).start()
    shop.serve(lambda reference: asyncio.run_coroutine_threadsafe(ship.kiq(reference), loop).result())
