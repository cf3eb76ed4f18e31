from kit.workers import *

SCHEMA = "create table orders (id text primary key); create table outbox (n bigserial primary key, order_id text);"


def work():
    db = database()
    for job in Sqs():
        with db.transaction():
            if db.execute("insert into orders values (%s) on conflict do nothing", [job.id]).rowcount:
                db.execute("insert into outbox (order_id) values (%s)", [job.id])
        job.ack()


def relay():
    time.sleep(6)
    db = database()
    while True:
        with db.transaction():
            for n, order in db.execute("select n, order_id from outbox for update skip locked").fetchall():
                assert partner("/charges", {"order": order}, key=order) < 300
                db.execute("delete from outbox where n = %s", [n])
        time.sleep(0.3)


main(globals())
