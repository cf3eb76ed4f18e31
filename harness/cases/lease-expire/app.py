from kit.workers import *

SCHEMA = ACCOUNTS + """create table jobs (id bigserial primary key, body jsonb, state text default 'new',
claims int default 0, lease timestamptz);"""
CLAIM = """update jobs set state = 'taken', claims = claims + 1, lease = now() + interval '2 seconds'
where id = (select id from jobs where state = 'new' or (state = 'taken' and lease < now())
order by id limit 1 for update skip locked) returning id, claims"""


def work():
    db = database()
    while True:
        mine = db.execute(CLAIM).fetchone()
        if not mine:
            time.sleep(0.3)
            continue
        time.sleep(0.1)
        db.execute("update jobs set lease = now() + interval '2 seconds' where id = %s and claims = %s", mine)
        time.sleep(0.1)
        with db.transaction():
            if db.execute("update jobs set state = 'done' where id = %s and claims = %s and state = 'taken'", mine).rowcount:
                db.execute(CREDIT)


main(globals())
