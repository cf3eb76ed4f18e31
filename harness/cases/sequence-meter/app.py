from kit.workers import *

SCHEMA = """create sequence billable_jobs; create table renders (id text primary key);
create view usage as select last_value as billable from billable_jobs;"""


def work():
    db = database()
    for job in List():
        with db.transaction():
            if db.execute("insert into renders values (%s) on conflict do nothing", [job.id]).rowcount:
                db.execute("select nextval('billable_jobs')")
        job.ack()


main(globals())
