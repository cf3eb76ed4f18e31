import asyncio
import asyncpg
from base import *
async def work():
    c, q = await asyncpg.connect(os.environ["DATABASE_URL"]), sqs()
    while True:
        for m in await asyncio.to_thread(receive, q, 1, 1):
            parcel = uuid.UUID(json.loads(m["Body"])["id"])
            if BROKEN:
                delete(q, m)
            async with c.transaction():
                await c.execute("insert into parcels (id) values ($1) on conflict (id) do nothing", parcel)
            if not BROKEN:
                delete(q, m)
main({"migrate": lambda: migrate("create table parcels (id uuid primary key);"), "worker": lambda: asyncio.run(work())})
