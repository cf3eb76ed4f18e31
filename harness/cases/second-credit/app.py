from kit.workers import *

SCHEMA = ACCOUNTS + "create table payments (order_id text primary key);"


def work():
    db = database()
    for job in Sqs():
        with db.transaction():
            db.execute("insert into payments values (%s) on conflict do nothing", [job.id])
            db.execute(CREDIT)
        job.ack()


main(globals())
