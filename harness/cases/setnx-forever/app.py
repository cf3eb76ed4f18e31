from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    db, seen = database(), cache()
    for job in Sqs():
        if seen.setnx(f"seen:{job.id}", 1):
            db.execute("insert into parcels values (%s)", [job.id])
        job.ack()


main(globals())
