from kit.workers import *

SCHEMA = """create table accounts (name text primary key, balance int not null);
create table setup (step text primary key); create table inbox (id text primary key);"""


def work():
    db = database()
    if db.execute("insert into setup values ('account') on conflict do nothing").rowcount:
        db.execute("insert into accounts values ('shop', 0)")
    for job in Sqs():
        with db.transaction():
            if db.execute("insert into inbox values (%s) on conflict do nothing", [job.id]).rowcount:
                db.execute(CREDIT)
        job.ack()


main(globals())
