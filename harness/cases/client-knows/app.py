"""Stores an order in one statement, and answers 503 if that fails."""

import contextlib
import http.server
import json
import sys

import psycopg2


def execute(statement, *values):
    with contextlib.closing(psycopg2.connect("postgresql://app@localhost/app")) as connection:
        connection.autocommit = True
        connection.cursor().execute(statement, values)


class Api(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        key = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["id"]
        try:
            execute("insert into orders values (%s) on conflict do nothing", key)
            self.send_response(204)
        except psycopg2.Error:
            self.send_response(503)
        self.end_headers()


if "migrate" in sys.argv:
    execute("create table orders (id text primary key)")
else:
    http.server.HTTPServer(("127.0.0.1", 8000), Api).serve_forever()
