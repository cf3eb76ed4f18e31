"""Stores orders from a form. The broken variant stores a retried order again."""
import os
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qsl

from kit.orders import database

TOKEN = "a/b c"


class Handler(BaseHTTPRequestHandler):
    def respond(self, status, text):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self):
        self.respond(200, TOKEN)

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        if form.get("token") != TOKEN:
            return self.respond(403, "")
        insert = "insert into orders select %(key)s::text"
        if os.environ["VARIANT"] != "broken":
            insert += " where not exists (select from orders where id = %(key)s::text)"
        with database() as db:
            db.execute(insert, form)
        self.respond(200, form["key"])


if sys.argv[1:] == ["migrate"]:
    db = database()
    db.execute(f"create role shop login password '{os.environ['PASSWORD']}'")
    with open("schema.sql") as schema:
        db.execute(schema.read())
    db.execute("grant all on orders to shop")
    with open("prepared.log", "a") as log:
        log.write("x")
else:
    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
