from kit.workers import *

SCHEMA = ACCOUNTS + "create table jobs (id bigserial primary key, body jsonb); create table payments (order_id text, by_pid int);"


def work():
    db = database()
    while True:
        with db.transaction():
            job = db.execute("select id, body from jobs order by id limit 1 for update skip locked").fetchone()
            if job:
                db.execute("insert into payments values (%s, %s)", [job[1]["id"], os.getpid()])
                db.execute(CREDIT)
                db.execute("delete from jobs where id = %s", [job[0]])
        if not job:
            time.sleep(0.3)


main(globals())
