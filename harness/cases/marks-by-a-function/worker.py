"""Packs a parcel the first time it sees an order, using only database functions.

The fixed variant has a sweeper that packs any orders left over after a crash. The manifest does
not declare the sweeper.
"""
import os
import sys
import threading
import time

from kit.orders import Queue, database

SCHEMA = """
create table seen (order_id text primary key);
create table parcels (order_id text primary key);
create function is_new(text) returns bool language sql
  as 'insert into seen values ($1) on conflict do nothing returning true';
create function pack(text) returns void language sql
  as 'insert into parcels values ($1) on conflict do nothing';
"""


def sweep():
    parcels = database()
    while True:
        time.sleep(1.5)
        parcels.execute("select pack(order_id) from seen")


if sys.argv[1:] == ["migrate"]:
    database().execute(SCHEMA)
else:
    orders, parcels = Queue(os.environ["ORDERS"]), database()
    if os.environ.get("VARIANT") != "broken":
        threading.Thread(target=sweep, daemon=True).start()
    for receipt, order in orders.receive():
        if parcels.execute("select is_new(%s)", (order["id"],)).fetchone()[0]:
            parcels.execute("select pack(%s)", (order["id"],))
        orders.delete(receipt)
