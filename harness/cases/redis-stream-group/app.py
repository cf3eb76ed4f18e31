from kit.redis_jobs import *

def loop(r):
    try:
        r.xgroup_create("jobs", "workers", id="0", mkstream=True)
    except redis.ResponseError:
        pass  # The group already exists.
    while True:
        # Claim entries that have been idle for so long that their consumer must have crashed.
        entries = r.xautoclaim("jobs", "workers", "me", min_idle_time=60_000)[1]
        if not entries:
            read = r.xreadgroup("workers", "me", {"jobs": ">"}, count=1, block=200)
            entries = read[0][1] if read else []
        for entry, fields in entries:
            if BROKEN:
                r.xack("jobs", "workers", entry)
            work(r, json.loads(fields[b"body"])["job"])
            if not BROKEN:
                r.xack("jobs", "workers", entry)

serve(loop)
