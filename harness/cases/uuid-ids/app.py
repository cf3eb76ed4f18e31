import asyncio
import asyncpg
from kit.outbox import *
async def work():
    conn, client = await asyncpg.connect(os.environ["DATABASE_URL"]), sqs()
    while True:
        for message in await asyncio.to_thread(receive, client, 1, 1):
            parcel = uuid.UUID(json.loads(message["Body"])["id"])
            if BROKEN:
                delete(client, message)
            async with conn.transaction():
                await conn.execute("insert into parcels (id) values ($1) on conflict (id) do nothing", parcel)
            if not BROKEN:
                delete(client, message)
main({"migrate": lambda: migrate("create table parcels (id uuid primary key);"), "worker": lambda: asyncio.run(work())})
