from kit.workers import *

SCHEMA = "create table tenants (id text primary key); create table events (tenant text, number int);"


def work():
    db = database()
    for job in List():
        if db.execute("insert into tenants values (%s) on conflict do nothing", [job.id]).rowcount:
            db.execute("create unique index on events (number)")
        job.ack()


main(globals())
