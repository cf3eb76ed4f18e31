from kit.workers import *

SCHEMA = ACCOUNTS + "create table jobs (id bigserial primary key, body jsonb);"


def work():
    db = database()
    while True:
        with db.transaction():
            db.execute("lock table jobs")
            db.execute("select count(*) from jobs")
            job = db.execute("select id from jobs order by id limit 1 for update").fetchone()
            if job:
                db.execute(CREDIT)
                db.execute("delete from jobs where id = %s", job)
        time.sleep(0.25)


main(globals())
