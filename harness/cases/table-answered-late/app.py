"""Calls a procedure that finishes a job, commits, and returns one second later."""
import sys, time
import psycopg
from kit.table_jobs import BROKEN, URL, serve

def work():
    db = psycopg.connect(URL, autocommit=True)
    while True:
        for (job,) in db.execute("select id from jobs for update skip locked").fetchall():
            db.execute("call work(%s, %s)", [job, not BROKEN])
        time.sleep(0.1)

serve() if sys.argv[1] == "api" else work()
