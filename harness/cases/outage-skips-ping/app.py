import psycopg
from kit import VARIANT
from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key)"


def work():
    store, db = cache(), database()
    while True:
        if not (message := store.blmove("orders", "working", 1)):
            continue
        try:
            if db:
                db.execute("select 1")
            else:
                db = database()
            order = json.loads(message)["id"]
            if VARIANT == "reads":
                [count] = db.execute("select count(*) from parcels").fetchone()
                store.hset("labels", order, count)
            else:
                db.execute("insert into parcels values (%s) on conflict do nothing", [order])
        except (psycopg.Error, OSError):
            db = None
            store.rpush("dead", message)
        store.lrem("working", 1, message)


main(globals())
