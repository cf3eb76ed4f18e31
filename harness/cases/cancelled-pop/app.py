import asyncio
import signal

from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


async def consume():
    import redis.asyncio

    db, orders = database(), redis.asyncio.Redis.from_url(os.environ["REDIS_URL"], protocol=2)
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    stopped = asyncio.create_task(stop.wait())
    while not stop.is_set():
        pop = asyncio.create_task(orders.blpop("orders", 1))
        await asyncio.wait([pop, stopped], return_when=asyncio.FIRST_COMPLETED)
        await asyncio.wait([pop], timeout=0.1)
        if pop.done() and pop.result():
            db.execute("insert into parcels values (%s) on conflict do nothing", [json.loads(pop.result()[1])["id"]])


def work():
    asyncio.run(consume())


main(globals())
