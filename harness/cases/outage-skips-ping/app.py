import psycopg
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
            db.execute("insert into parcels values (%s) on conflict do nothing", [json.loads(message)["id"]])
        except (psycopg.Error, OSError):
            db = None
            store.rpush("dead", message)
        store.lrem("working", 1, message)


main(globals())
