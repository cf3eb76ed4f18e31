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

# The child pops for itself and keeps the message only afterwards; the parent only replaces it.
def pool(r):
    while os.fork():
        os.wait()
    while True:
        if popped := r.blpop("jobs", 1):
            r.rpush("taken", popped[1])
            work(r, json.loads(popped[1])["job"])
            r.lrem("taken", 1, popped[1])

serve(pool if os.environ["VARIANT"] == "broken-pool" else loop)
