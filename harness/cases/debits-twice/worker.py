"""Debits an account for each order. The account row contains no order ID.

The broken variant commits the debit before it records the payment. On every start, the worker
also seeds the account and inserts a `workers` row that is unrelated to any order.
"""
import contextlib
import os
import sys

from kit.orders import Queue, database

BROKEN = os.environ.get("VARIANT") == "broken"
SCHEMA = """
create table accounts (name text primary key, balance int);
create table payments (order_id text primary key);
create table workers (pid int, done int default 0);
"""


def pay(bank, order):
    if bank.execute("select 1 from payments where order_id = %s", (order,)).fetchone():
        return
    with contextlib.nullcontext() if BROKEN else bank.transaction():
        bank.execute("update accounts set balance = balance - 10")
        bank.execute("insert into payments values (%s)", (order,))
        bank.execute("update workers set done = done + 1 where pid = pg_backend_pid()")


if sys.argv[1:] == ["migrate"]:
    database().execute(SCHEMA)
else:
    orders, bank = Queue(os.environ["ORDERS"]), database()
    bank.execute("insert into workers values (pg_backend_pid())")
    bank.execute("insert into accounts values ('shop', 100) on conflict (name) do update set name = 'shop'")
    for receipt, order in orders.receive():
        pay(bank, order["id"])
        orders.delete(receipt)
