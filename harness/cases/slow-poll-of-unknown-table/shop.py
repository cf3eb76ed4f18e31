import sys, threading, time

import psycopg

db = psycopg.connect("postgresql://localhost/shop", autocommit=True)


def beat():
    while True:
        db.execute("update workers set seen = now()")
        time.sleep(2)


def work():
    threading.Thread(target=beat, daemon=True).start()
    while True:
        for (job,) in db.execute("select id from jobs").fetchall():
            db.execute("insert into invoices values (%s)", [job])
            db.execute("delete from jobs where id = %s", [job])
        time.sleep(12)


if sys.argv[1:]:
    db.execute("insert into jobs values (%s) on conflict do nothing", [sys.argv[1]])
else:
    work()
