from kit.redis_jobs import *

# Pops a message and then stores it in a hash, as some brokers do. Between the two commands,
# the message is not in Redis at all.
def loop(r):
    for raw in r.hvals("unacked"):
        r.rpush("jobs", raw)
        r.hdel("unacked", json.loads(raw)["job"])
    while True:
        popped = r.blpop("jobs", timeout=1)
        if popped:
            job = json.loads(popped[1])["job"]
            r.hset("unacked", job, popped[1])
            work(r, job)
            r.hdel("unacked", job)

serve(loop)
