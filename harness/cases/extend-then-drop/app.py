from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    import psycopg

    db, orders = database(), Sqs()
    for job in orders:
        for _ in range(4):
            try:
                db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
                break
            except psycopg.OperationalError:
                orders.call("ChangeMessageVisibility", ReceiptHandle=job.receipt, VisibilityTimeout=30)
                time.sleep(0.2)
        job.ack()


main(globals())
