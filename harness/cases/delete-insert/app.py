from kit.workers import *

SCHEMA = "create table lines (n bigserial primary key, order_id text, item text);"


def work():
    db = database()
    for job in List():
        with db.transaction():
            db.execute("delete from lines where order_id = %s", [job.id])
            for item in ("cup", "saucer"):
                db.execute("insert into lines (order_id, item) values (%s, %s)", [job.id, item])
        job.ack()


main(globals())
