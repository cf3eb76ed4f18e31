"""Takes orders. A crash between the order and its parcel loses the parcel."""
from kit import database
from kit.workers import main, serve

HARMLESS = "visits", "carts", "addresses", "quotes"
SCHEMA = "".join(f"create table {table} (id text primary key);" for table in (*HARMLESS, "orders", "parcels"))


def accept(order):
    key = [order["id"]]
    with database() as db:
        for table in HARMLESS:
            db.execute(f"insert into {table} values (%s) on conflict do nothing", key)
        if db.execute("insert into orders values (%s) on conflict do nothing", key).rowcount:
            db.execute("insert into parcels values (%s)", key)
    return order["id"]


def api():
    serve(accept)


main(globals())
