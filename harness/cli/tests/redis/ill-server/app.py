from base import *

def loop(r):
    while True:
        # What is in hand comes first: the reply to its move may have died with the server.
        if raw := r.lindex("doing", 0) or r.blmove("jobs", "doing", 1):
            r.set(f"result:{json.loads(raw)['job']}", "done")
            r.lrem("doing", 1, raw)

serve(loop)
