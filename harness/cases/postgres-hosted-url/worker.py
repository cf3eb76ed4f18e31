import os
import sys
import threading
import time

import psycopg
import psycopg2
from kit.orders import Queue

URL = "postgresql://shop:secret@db.example.com/shop?sslmode=require&channel_binding=require"
db = psycopg.connect(URL, autocommit=True)

if "migrate" in sys.argv:
    # This client has a second copy of libpq.
    with psycopg2.connect(URL) as other:
        other.cursor().execute("create table parcels (id text primary key)")

    def cancel():
        while not other_is_sleeping():
            time.sleep(0.1)
        db.cancel_safe()
        canceled.set()

    def other_is_sleeping():
        with other, other.cursor() as cursor:
            cursor.execute("select from pg_stat_activity where wait_event = 'PgSleep' and datname = current_database()")
            return cursor.rowcount > 0

    canceled = threading.Event()
    thread = threading.Thread(target=cancel)
    thread.start()
    try:
        db.execute("select pg_sleep(30)")
    except psycopg.errors.QueryCanceled:
        thread.join()
    sys.exit(not canceled.is_set())

orders = Queue(os.environ["QUEUE_URL"])
for receipt, order in orders.receive():
    db.execute("insert into parcels values (%s) on conflict do nothing", [order["id"]])
    orders.delete(receipt)
