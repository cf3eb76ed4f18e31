"""Submits an order. If the worker was restarted, this fails once, after it has sent its message."""
import sys, time, uuid

from kit.orders import Queue, database

db = database()


def count(table):
    return db.execute(f"select count(*) from {table}").fetchone()[0]


before = count("labels")
Queue(sys.argv[1]).send({"id": str(uuid.uuid4())})
while count("labels") == before:
    time.sleep(0.1)
sys.exit(before == 0 and count("starts") > 1)
