from kit.redis_jobs import *

GROUP = sys.argv[1]

def loop(r):
    try:
        r.xgroup_create("jobs", GROUP, id="0", mkstream=True)
    except redis.ResponseError:
        pass  # The group already exists.
    while True:
        entries = r.xautoclaim("jobs", GROUP, "me", min_idle_time=60_000)[1]
        if not entries:
            read = r.xreadgroup(GROUP, "me", {"jobs": ">"}, count=1, block=200)
            entries = read[0][1] if read else []
        for entry, fields in entries:
            if BROKEN:
                r.xack("jobs", GROUP, entry)
            r.set(f"{GROUP}:{json.loads(fields[b'body'])['job']}", "done")
            if not BROKEN:
                r.xack("jobs", GROUP, entry)

serve(loop)
