"""Like api.py, but takes each ID from a sequence that no column owns, as Hibernate does."""
import http.server, psycopg

URL = "postgresql://localhost/shop"
with psycopg.connect(URL) as db:
    db.execute("create sequence if not exists orders_seq increment by 50")
    db.execute("create table if not exists orders (id bigint primary key, reference text unique)")


class Orders(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with psycopg.connect(URL) as db:
            (key,) = db.execute("select nextval('orders_seq')").fetchone()
            db.execute("insert into orders values (%s, %s) on conflict do nothing", [key, self.path[8:]])
        self.send_response(204)
        self.end_headers()


http.server.ThreadingHTTPServer(("127.0.0.1", 8000), Orders).serve_forever()
