from kit.workers import *

SCHEMA = """
create table jobs (id serial primary key, body text, state text default 'new');
create function claim() returns setof jobs language sql as
  $$ update jobs set state = 'taken' where state = 'new' returning * $$;
"""


def work():
    db = database()
    db.execute("delete from jobs where state = 'taken'")
    while True:
        with db.transaction():
            jobs = db.execute("select id, body from claim()").fetchall()
        for number, body in jobs:
            partner("/labels", json.loads(body), key=body)
            db.execute("delete from jobs where id = %s", [number])
        time.sleep(0.2)


main(globals())
