from kit.workers import *

SCHEMA = "create table jobs (id bigserial primary key, body jsonb, state text default 'new'); create table parcels (order_id text);"
CLAIM = """update jobs set state = 'done' where id = (select id from jobs where state = 'new'
order by id limit 1 for update skip locked) returning id, body"""


def work():
    db = database()
    while True:
        if job := db.execute(CLAIM).fetchone():
            db.execute("insert into parcels values (%s)", [job[1]["id"]])
        else:
            time.sleep(0.3)


main(globals())
