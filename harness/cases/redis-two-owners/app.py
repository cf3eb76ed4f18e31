import socket
from kit.redis_jobs import *

# In the broken variant, this is shorter than a job takes.
MIN_IDLE_MS = 300 if BROKEN else 60_000

def loop(r):
    consumer = f"{socket.gethostname()}-{os.getpid()}"
    try:
        r.xgroup_create("jobs", "workers", id="0", mkstream=True)
    except redis.ResponseError:
        pass  # The group already exists.
    while True:
        entries = r.xautoclaim("jobs", "workers", consumer, min_idle_time=MIN_IDLE_MS, count=1)[1]
        if not entries:
            read = r.xreadgroup("workers", consumer, {"jobs": ">"}, count=1, block=100)
            entries = read[0][1] if read else []
        for entry, fields in entries:
            job = json.loads(fields[b"body"])["job"]
            r.incr(f"tries:{job}")
            time.sleep(2)
            r.set(f"result:{job}", "done", nx=True)
            r.xack("jobs", "workers", entry)

serve(loop)
