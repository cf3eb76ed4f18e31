"""Only the order's row has the submitted key. Later calls have keys that the database generated."""
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from kit.workers import *

SCHEMA = """
create table orders (id serial primary key, reference text unique);
create table outbox (id serial primary key, order_id int);
"""


class Api(BaseHTTPRequestHandler):
    def do_PUT(self):
        with database() as db, db.transaction():
            order = db.execute("insert into orders (reference) values (%s) returning id", [self.path.split("/")[-1]]).fetchone()
            db.execute("insert into outbox (order_id) values (%s)", order)
        self.send_response(204)
        self.end_headers()


def api():
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Api).serve_forever()


def relay():
    db, redis = database(), cache()
    while True:
        for row, order in db.execute("select id, order_id from outbox").fetchall():
            redis.rpush("orders", json.dumps({"id": order}))
            db.execute("delete from outbox where id = %s", [row])
        time.sleep(0.1)


def work():
    for job in List():
        partner("/notices", {"order": job.id, "event": "paid"})
        partner("/notices", {"order": job.id, "event": "packed"})
        job.ack()


main(globals())
