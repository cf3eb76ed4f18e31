from kit.workers import *

SCHEMA = """create table vouchers (code text, used bool); insert into vouchers values ('half', false);
create table payments (order_id text primary key);"""


def work():
    db = database()
    for job in Sqs():
        if not db.execute("select from payments where order_id = %s", [job.id]).rowcount:
            cents = 50 if db.execute("update vouchers set used = true where not used").rowcount else 100
            # Status 422 means that the key is known, so the order was already charged.
            assert partner("/charges", {"order": job.id, "cents": cents}, key=job.id) in (200, 422)
            db.execute("insert into payments values (%s)", [job.id])
        job.ack()


main(globals())
