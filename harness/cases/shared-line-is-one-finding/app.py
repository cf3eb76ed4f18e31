"""Three routes count their requests through one function."""

import json
import os
from contextlib import suppress

import psycopg
from kit import database
from kit.web import serve_json
from kit.workers import main

SCHEMA = """
create table quotas as select 1 as id, 0 as used;
create table notes (id text primary key);
create table tags (id text primary key);
create table links (id text primary key);
"""


def count_request():
    # Bug: an error drops the count.
    with suppress(psycopg.Error), database() as db:
        db.execute("update quotas set used = used + 1")


def store(table, key):
    with database() as db:
        db.execute(f"insert into {table} values (%s) on conflict do nothing", [key])


def handle(request, body):
    count_request()
    table = {"/notes": "notes", "/tags": "tags", "/links": "links"}[request.path]
    try:
        store(table, json.loads(body)["id"])
    except psycopg.Error:
        store(table, json.loads(body)["id"])
    return 201, {}


def work():
    serve_json(("127.0.0.1", int(os.environ["PORT"])), handle)


main(globals())
