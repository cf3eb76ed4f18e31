import asyncio, os, sys

import procrastinate

import shop
from variant import SETTINGS

app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=os.environ["DATABASE_URL"], min_size=1))
charge = app.task(name="charge")(shop.charge)


async def retry_stalled_jobs():
    while SETTINGS["retry_stalled_jobs"]:
        for job in await app.job_manager.get_stalled_jobs(seconds_since_heartbeat=2):
            await app.job_manager.retry_job(job)
        await asyncio.sleep(1)


async def worker():
    async with app.open_async():
        sweep = asyncio.create_task(retry_stalled_jobs())
        await app.run_worker_async(update_heartbeat_interval=0.5, fetch_job_polling_interval=1)
        sweep.cancel()


if sys.argv[1] == "worker":
    asyncio.run(worker())
else:
    with app.open():
        if sys.argv[1] == "prepare":
            app.schema_manager.apply_schema()
        else:
            shop.serve(lambda order: charge.defer(order=order))
