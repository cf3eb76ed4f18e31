from kit.workers import *

SCHEMA = ACCOUNTS + "create table jobs (id bigserial primary key, body jsonb); create unlogged table staging (id bigserial);"


def work():
    db = database()
    while True:
        with db.transaction():
            if db.execute("delete from jobs where id = (select min(id) from jobs) returning id").fetchone():
                db.execute("insert into staging default values")
                db.execute(CREDIT)
                db.execute("delete from staging")
        time.sleep(0.25)


main(globals())
