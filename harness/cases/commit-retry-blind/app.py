import psycopg

from kit.workers import *

SCHEMA = ACCOUNTS + "create table inbox (id text primary key);"


def work():
    db = database()
    for job in List():
        done = db.execute("select from inbox where id = %s", [job.id]).rowcount
        while not done:
            try:
                with db.transaction():
                    db.execute("insert into inbox values (%s) on conflict do nothing", [job.id])
                    db.execute(CREDIT)
                break
            except psycopg.OperationalError:
                db.close()
                db = database()
        job.ack()


main(globals())
