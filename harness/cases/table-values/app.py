"""Marks a batch of jobs as done or failed in one statement. A periodic job runs during the batch."""
import asyncio, sys
import asyncpg
from kit.table_jobs import URL, serve

CLAIM = "update jobs set state = 'taken' where state = 'new' and (select count(*) from jobs) >= 3 returning id, name"
FINISH = """update jobs set state = ended.state from unnest($1::bigint[], $2::state[]) ended (id, state)
         where jobs.id = ended.id returning jobs.id, jobs.state"""

async def work():
    db = await asyncpg.connect(URL)
    await db.add_listener("jobs", lambda *_: None)
    while True:
        if batch := await db.fetch(CLAIM):
            sweep = await db.fetchval("insert into jobs (name, state) values ('sweep', 'taken') returning id")
            await db.fetch(FINISH, [sweep], ["failed"])
            await db.fetch(FINISH, [id for id, _ in batch], ["failed" if name == "M2" else "done" for _, name in batch])
        await asyncio.sleep(0.05)

serve() if sys.argv[1] == "api" else asyncio.run(work())
