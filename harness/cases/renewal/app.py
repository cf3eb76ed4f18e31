from kit.workers import *

SCHEMA = """create table subscriptions (order_id text primary key, paid_until timestamptz);"""


def work():
    db = database()
    for job in Stream():
        with db.transaction():
            db.execute("insert into subscriptions values (%s, '2030-01-01') on conflict do nothing", [job.id])
            db.execute("update subscriptions set paid_until = paid_until + interval '1 month' where order_id = %s", [job.id])
        job.ack()


main(globals())
