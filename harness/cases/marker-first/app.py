from kit.workers import *

SCHEMA = ACCOUNTS + "create table inbox (id text primary key);"


def work():
    db = database()
    for job in Rabbit():
        if db.execute("insert into inbox values (%s) on conflict do nothing", [job.id]).rowcount:
            db.execute(CREDIT)
        job.ack()


main(globals())
