from kit.workers import *

SCHEMA = """create table billing (order_id text primary key); create table mailing (order_id text primary key);
create table dispatched (order_id text primary key);"""


def work():
    db, billing, mailing = database(), Sqs("billing"), Sqs("mailing")
    for job in Sqs():
        billing.send(job.id)
        if db.execute("insert into dispatched values (%s) on conflict do nothing", [job.id]).rowcount:
            mailing.send(job.id)
        job.ack()


def receive(name):
    db = database()
    for job in Sqs(name):
        db.execute(f"insert into {name} values (%s) on conflict do nothing", [job.id])
        job.ack()


def bill():
    receive("billing")


def mail():
    receive("mailing")


main(globals())
