from kit.workers import *

SCHEMA = ACCOUNTS + "create table inbox (id text primary key);"


def work():
    db = database()
    for job in Sqs():
        with db.transaction():
            if db.execute("insert into inbox values (%s) on conflict do nothing", [job.id]).rowcount:
                balance = db.execute("select balance from accounts").fetchone()[0]
                db.execute("update accounts set balance = %s", [balance + 10])
        job.ack()


main(globals())
