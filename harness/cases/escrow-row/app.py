from kit.workers import *

SCHEMA = ACCOUNTS


def work():
    db = database()
    for job in Sqs():
        with db.transaction():
            db.execute("insert into accounts values (%s, 90) on conflict do nothing", [job.id])
            db.execute(CREDIT)
        job.ack()


main(globals())
