from kit.workers import *

SCHEMA = "create table parcels (id text primary key); create table report (id text primary key);"


def work():
    db = database()
    for job in Sqs():
        db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
        db.execute("drop table if exists next; create table next (like report including all); insert into next table parcels")
        db.execute("drop table report; alter table next rename to report")
        job.ack()


main(globals())
