from kit.workers import *

SCHEMA = """create table invoices (id bigserial primary key, order_id text unique);
create table payment_slips (order_id text primary key, reference text);"""


def work():
    db = database()
    for job in List():
        db.execute("insert into invoices (order_id) values (%s) on conflict do nothing", [job.id])
        (number,) = db.execute("select currval('invoices_id_seq')").fetchone()
        db.execute("insert into payment_slips values (%s, %s) on conflict do nothing", [job.id, f"INV-{number:010d}"])
        job.ack()


main(globals())
