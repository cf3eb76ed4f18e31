"""A worker with a quarantine in a table. Each `VARIANT` but `fixed` breaks one acceptance test."""

import json
import os
import sys

import pika
from kit import VARIANT, database
from kit.workers import Rabbit, main, partner

SCHEMA = """
create table attempts (id text);
create table intents (id text primary key);
create table results (id text primary key);
create table quarantine (id text primary key, reason text);
"""


def count(db, table, order):
    return db.execute(f"select count(*) from {table} where id = %s", [order]).fetchone()[0]


def handle(db, order):
    if count(db, "results", order) or count(db, "quarantine", order):
        return
    limit = int(os.environ["LIMIT"]) + (VARIANT == "off-by-one")
    if count(db, "intents", order) and VARIANT != "charges-again":
        db.execute("insert into quarantine values (%s, 'outcome unknown')", [order])
    elif count(db, "attempts", order) >= limit:
        db.execute("insert into quarantine values (%s, 'attempt limit')", [order])
    else:
        attempt(db, order)


def attempt(db, order):
    if VARIANT != "counts-late":
        db.execute("insert into attempts values (%s)", [order])
    partner(f"/prices/{order}", {}, method="GET")
    if VARIANT == "counts-late":
        db.execute("insert into attempts values (%s)", [order])
    db.execute("insert into intents values (%s) on conflict do nothing", [order])
    partner("/charges", {"id": order})
    db.execute("insert into results values (%s)", [order])


def wait_for_partner(queue):
    while True:
        try:
            partner("/health", {}, method="GET")
            return
        except OSError:
            queue.connection.sleep(5)


def work():
    db = database()
    queue = Rabbit()
    if VARIANT == "replays-at-startup":
        for (order,) in db.execute("select id from quarantine").fetchall():
            requeue(db, queue.channel, order)
    for job in queue:
        while True:
            try:
                handle(db, job.id)
                break
            except OSError:
                if VARIANT != "never-pauses":
                    wait_for_partner(queue)
        job.ack()


def requeue(db, channel, order):
    db.execute("delete from attempts where id = %s", [order])
    db.execute("delete from quarantine where id = %s", [order])
    channel.basic_publish("", "orders", json.dumps({"id": order}), pika.BasicProperties(delivery_mode=2))


def show():
    for order, reason in database().execute("select id, reason from quarantine"):
        print(order, reason)


def replay():
    with pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])) as connection:
        requeue(database(), connection.channel(), sys.argv[2])


main(globals())
