from kit.redis_jobs import *

# The parent pops a message and a child processes it. The broken variant ignores the exit status.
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

# The child pops a message and then records it. The parent only restarts the child.
def pool(r):
    while os.fork():
        os.wait()
    while True:
        if popped := r.blpop("jobs", 1):
            r.rpush("taken", popped[1])
            work(r, json.loads(popped[1])["job"])
            r.lrem("taken", 1, popped[1])

serve(pool if os.environ["VARIANT"] == "broken-pool" else loop)
