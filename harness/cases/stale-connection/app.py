from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    import psycopg

    db = None
    for job in Sqs():
        db = db or database()
        try:
            db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
        except psycopg.OperationalError:
            db = None
        job.ack()


main(globals())
