from kit.workers import *

SCHEMA = ACCOUNTS + "create table inbox (id text primary key, at timestamptz default now());"


def work():
    db = database()
    for job in Sqs(sdk=True):
        with db.transaction():
            if db.execute("insert into inbox (id) values (%s) on conflict do nothing", [job.id]).rowcount:
                db.execute(CREDIT)
        job.ack()


main(globals())
