from kit.workers import *

SCHEMA = "create table pending (order_id text primary key); create table parcels (order_id text primary key);"
PACK = "insert into parcels values (%s) on conflict do nothing"


def work():
    db = database()
    for (order,) in db.execute("select order_id from pending").fetchall():
        db.execute("delete from pending where order_id = %s", [order])
        db.execute(PACK, [order])
    for job in Sqs():
        db.execute("insert into pending values (%s) on conflict do nothing", [job.id])
        job.ack()
        with db.transaction():
            db.execute(PACK, [job.id])
            db.execute("delete from pending where order_id = %s", [job.id])


main(globals())
