"""Deletes a message before it writes the parcel. Only the fixed variant finishes its job after SIGTERM."""

import os
import signal
import sys
import threading

from kit.orders import Queue, database

if sys.argv[1:] == ["migrate"]:
    database().execute("create table parcels (order_id text primary key)")
    sys.exit()

stopping = threading.Event()
if os.environ["VARIANT"] == "fixed":
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
elif os.environ["VARIANT"] == "deadline":
    signal.signal(signal.SIGTERM, lambda *_: threading.Timer(1, os._exit, [0]).start())
orders, parcels = Queue(os.environ["ORDERS"]), database()
for receipt, order in orders.receive():
    orders.delete(receipt)
    parcels.execute("insert into parcels values (%s) on conflict do nothing", (order["id"],))
    if stopping.is_set():
        break
