from kit.workers import *

SCHEMA = "create table shipments (order_id text);"


def work():
    db = database()
    for job in Sqs():
        with db.transaction():
            if not db.execute("select from shipments where order_id = %s", [job.id]).rowcount:
                db.execute("insert into shipments values (%s)", [job.id])
        job.ack()


main(globals())
