from kit.workers import *

SCHEMA = ACCOUNTS + "create table inbox (id text primary key);"


def work():
    db, orders = database(), Sqs()
    while True:
        if jobs := orders.batch(10):
            with db.transaction():
                ids = sorted(job.id for job in jobs)
                new = db.execute("insert into inbox select unnest(%s::text[]) on conflict do nothing", [ids]).rowcount
                db.execute("update accounts set balance = balance + %s", [10 * new])
            orders.ack_all(jobs)


main(globals())
