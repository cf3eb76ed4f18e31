from kit.workers import *

SCHEMA = "create table exported (order_id text primary key);"


def work():
    db = database()
    for job in List():
        assert partner(f"/documents/{job.id}", {"order": job.id}, method="PUT") < 300
        db.execute("insert into exported values (%s) on conflict do nothing", [job.id])
        job.ack()


main(globals())
