"""Stores an order and charges it. Bug: after four attempts, it drops the message."""

import time

import psycopg
from kit import database
from kit.workers import Sqs, main, partner

SCHEMA = "create table orders (id text primary key, status text not null)"


def handle(job):
    with database() as db:
        db.execute("insert into orders values (%s, 'new') on conflict do nothing", [job.id])
        partner("/charges", job.body, key=job.id)
        db.execute("update orders set status = 'paid' where id = %s", [job.id])


def work():
    for job in Sqs():
        for _ in range(4):
            try:
                handle(job)
                break
            except (OSError, psycopg.OperationalError):
                time.sleep(5)
        job.ack()


main(globals())
