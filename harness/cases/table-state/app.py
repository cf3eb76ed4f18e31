"""Claims and finishes jobs with database functions. A sweeper requeues the jobs of crashed workers."""
import sys, threading, time
import psycopg
from kit.table_jobs import BROKEN, URL, charge, serve

def send_heartbeats(worker_id):
    with psycopg.connect(URL, autocommit=True) as db:
        while True:
            db.execute("insert into workers values (%s, clock_timestamp()) on conflict (id) do update set seen = clock_timestamp()", [worker_id])
            if not BROKEN:
                db.execute("select requeue_stalled(interval '2 seconds')")
            time.sleep(0.3)

def work():
    db = psycopg.connect(URL, autocommit=True)
    (worker_id,) = db.execute("select gen_random_uuid()").fetchone()
    threading.Thread(target=send_heartbeats, args=[worker_id], daemon=True).start()
    while True:
        job = db.execute("select take(%s)", [worker_id]).fetchone()[0]
        if job is None:
            time.sleep(0.05)
            continue
        charge(job)
        db.execute("select finish(%s)", [job])

serve() if sys.argv[1] == "api" else work()
