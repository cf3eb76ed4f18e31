"""A feed reader. An hourly poll keeps the time of the next check in the future."""

import json
import os
import threading
import time

from kit import database
from kit.web import serve_json
from kit.workers import main

SCHEMA = """
create table feeds (id int primary key, title text, next_check_at timestamptz);
insert into feeds values (1, 'Blog', '2020-01-01');
"""
LATER = "next_check_at = now() + interval '59 minutes'"


def poll():
    while True:
        time.sleep(3600)
        with database() as db:
            db.execute(f"update feeds set {LATER} where next_check_at < now()")


def handle(request, body):
    with database() as db:
        if request.path == "/rename":
            db.execute("update feeds set title = %s where id = 1", [json.loads(body)["id"]])
        else:
            # Bug: this writes the old title back.
            [title] = db.execute("select title from feeds where id = 1").fetchone()
            db.execute(f"update feeds set title = %s, {LATER} where id = 1", [title])
    return 200, {}


def work():
    threading.Thread(target=poll, daemon=True).start()
    serve_json(("127.0.0.1", int(os.environ["PORT"])), handle)


main(globals())
