from kit.redis_jobs import *

def loop(r):
    while True:
        # Check `doing` first, because the reply to BLMOVE may have been lost when the server crashed.
        if raw := r.lindex("doing", 0) or r.blmove("jobs", "doing", 1):
            r.set(f"result:{json.loads(raw)['job']}", "done")
            r.lrem("doing", 1, raw)

serve(loop)
