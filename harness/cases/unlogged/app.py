from kit.workers import *

SCHEMA = "create unlogged table payments (order_id text primary key);"


def work():
    db = database()
    for job in Sqs():
        db.execute("insert into payments values (%s) on conflict do nothing", [job.id])
        job.ack()


main(globals())
