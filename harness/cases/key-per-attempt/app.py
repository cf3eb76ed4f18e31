from kit.workers import *

SCHEMA = "create table payments (order_id text primary key);"


def work():
    db = database()
    for job in Stream():
        assert partner("/charges", {"order": job.id}, key=os.urandom(8).hex()) < 300
        db.execute("insert into payments values (%s) on conflict do nothing", [job.id])
        job.ack()


main(globals())
