"""Accepts orders over HTTP. A thread of the same process relays the outbox to a partner."""

import json
import os
import sys
import threading
import time

import psycopg
from kit import BROKEN, database
from kit.web import serve_json
from kit.workers import partner


def accept(request, body):
    order = json.loads(body)["id"]
    with database() as db:
        db.execute("insert into outbox (id) values (%s) on conflict do nothing", [order])
    return 201, {"id": order}


def relay_one(db):
    # Bug: without the lock, the relay of each instance reads the same row.
    lock = "" if BROKEN else " for update skip locked"
    with db.transaction():
        if row := db.execute("select id from outbox where not is_sent order by id limit 1" + lock).fetchone():
            status = partner("/shipments", {"order": row[0]}, key=None if BROKEN else row[0])
            db.execute("update outbox set is_sent = true, status = %s where id = %s", [status, row[0]])


def relay():
    while True:
        try:
            with database() as db:
                while True:
                    relay_one(db)
                    time.sleep(1)
        except (OSError, psycopg.Error) as error:
            print(error)
            time.sleep(1)


if "migrate" in sys.argv:
    database().execute("create table outbox (id text primary key, is_sent bool not null default false, status int)")
else:
    threading.Thread(target=relay, daemon=True).start()
    serve_json(("127.0.0.1", int(os.environ["PORT"])), accept)
