"""The part of the Python shops that is the same for every library. Run it to create the tables."""
import json, os, threading, uuid
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import psycopg2

DATABASE = "postgres://shop:shop@localhost:5432/shop"
IS_BROKEN = os.environ.get("BROKEN") == "1"
MAX_CRASHES = 3
ONE_AT_A_TIME = threading.Lock()
SCHEMA = """
create table orders (reference text primary key, status text not null default 'new');
create table stock (product text primary key, copies integer);
create table unfinished (reference text primary key, starts integer not null);
insert into stock values ('book', 100);
"""


@contextmanager
def transaction():
    with closing(psycopg2.connect(DATABASE)) as connection, connection:
        yield connection.cursor()


def ship_or_quarantine(reference):
    """Ships an order, unless it keeps killing the worker. Use this if the library counts no crashes."""
    if IS_BROKEN:
        # Bug: an order that kills the worker is delivered again forever.
        return ship(reference)
    # With one order in flight, a crash counts only against that order.
    with ONE_AT_A_TIME:
        with transaction() as database:
            database.execute(
                "insert into unfinished values (%s, 1) on conflict (reference) do update set starts = unfinished.starts + 1 returning starts",
                [reference],
            )
            (starts,) = database.fetchone()
            if starts > MAX_CRASHES:
                database.execute("update orders set status = 'quarantined' where reference = %s and status = 'new'", [reference])
                return
        try:
            ship(reference)
        finally:
            # Only a crash leaves the row behind, so the errors of an outage do not add up.
            with transaction() as database:
                database.execute("delete from unfinished where reference = %s", [reference])


def ship(reference):
    is_paid = charge(reference)
    with transaction() as database:
        status = "shipped" if is_paid else "declined"
        database.execute("update orders set status = %s where reference = %s and status = 'new'", [status, reference])
        if is_paid and database.rowcount:
            take_copy(database)


def charge(reference):
    """Returns whether the payment was accepted, and raises an error that is worth a retry."""
    # Bug: with a random key, the payment service cannot recognize a second attempt.
    key = str(uuid.uuid4()) if IS_BROKEN else reference
    body = json.dumps({"reference": reference}).encode()
    headers = {"Content-Type": "application/json", "Idempotency-Key": key}
    try:
        urlopen(Request("http://payments.example.com/charges", body, headers), timeout=5).close()
    except HTTPError as error:
        if error.code >= 500 or error.code in (408, 429):
            # Some libraries pickle the exception, which fails for an `HTTPError`.
            raise OSError(str(error)) from None
        return False
    return True


def take_copy(database):
    if IS_BROKEN:
        # Bug: another job can change the stock between the read and the write.
        database.execute("select copies from stock where product = 'book'")
        database.execute("update stock set copies = %s where product = 'book'", [database.fetchone()[0] - 1])
    else:
        database.execute("update stock set copies = copies - 1 where product = 'book'")


def serve(enqueue):
    """Accepts orders. A client that gets an error sends its order again."""

    class Api(BaseHTTPRequestHandler):
        def do_POST(self):
            reference = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["reference"]
            try:
                with transaction() as database:
                    database.execute("insert into orders (reference) values (%s) on conflict do nothing", [reference])
                enqueue(reference)
            except Exception as error:
                self.send_error(500, explain=repr(error))
                return
            self.send_response(202)
            self.end_headers()

    ThreadingHTTPServer(("127.0.0.1", 8000), Api).serve_forever()


if __name__ == "__main__":
    with transaction() as database:
        database.execute(SCHEMA)
