from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    db, orders = database(), List()
    for job in orders:
        orders.redis.decrby("stock:cup", 1)
        db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
        job.ack()


main(globals())
