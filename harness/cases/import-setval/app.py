from kit.workers import *

SCHEMA = "create table products (id serial primary key, import text);"


def work():
    db = database()
    for job in List():
        if db.execute("insert into products values (500, %s) on conflict do nothing", [job.id]).rowcount:
            db.execute("select setval('products_id_seq', 500)")
        job.ack()


main(globals())
