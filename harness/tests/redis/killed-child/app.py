from base import *

# The parent pops, a child works. Broken, the parent does not look at how its child ended.
def loop(r):
    while True:
        raw = r.blmove("jobs", "taken", 1)
        if not raw:
            continue
        child = os.fork()
        if child == 0:
            work(connect(), json.loads(raw)["job"])
            os._exit(0)
        if os.waitpid(child, 0)[1] == 0 or BROKEN:
            r.lrem("taken", 1, raw)
        else:
            r.lmove("taken", "jobs")

serve(loop)
