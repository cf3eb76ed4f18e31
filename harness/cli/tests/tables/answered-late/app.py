"""A procedure takes a job, finishes it and commits, a second before it answers."""
import sys, time
import psycopg
from base import BROKEN, URL, serve

def work():
    db = psycopg.connect(URL, autocommit=True)
    while True:
        for (job,) in db.execute("select id from jobs for update skip locked").fetchall():
            db.execute("call work(%s, %s)", [job, not BROKEN])
        time.sleep(0.1)

serve() if sys.argv[1] == "api" else work()
