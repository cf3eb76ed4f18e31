from kit.workers import *

SCHEMA = """create table parcels (order_id text primary key);
create table attempt_log (n bigserial, order_id text, at timestamptz default now());"""


def work():
    db = database()
    for job in Sqs():
        db.execute("insert into attempt_log (order_id) values (%s)", [job.id])
        db.execute("insert into parcels values (%s) on conflict do nothing", [job.id])
        job.ack()


main(globals())
