import sys

import psycopg
from kit import database
from kit.web import http, serve_json


def refresh(request, body):
    with database() as db:
        for [name] in db.execute("update feeds set is_due = false where is_due returning name").fetchall():
            try:
                [url] = db.execute("select url from settings").fetchone()
                http("POST", url, {"feed": name})
            except psycopg.Error as error:
                print("no webhook this time:", error)
    return 200, {}


if "migrate" in sys.argv:
    with database() as db:
        db.execute("create table if not exists feeds as select 'blog' as name, true as is_due")
        db.execute("create table if not exists settings as select 'http://hooks.example.com/events' as url")
else:
    serve_json(("127.0.0.1", 8000), refresh)
