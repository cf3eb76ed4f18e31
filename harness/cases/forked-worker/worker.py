import time, uuid

name = uuid.uuid4().hex
with open("starts.log", "a") as log:
    print(name, file=log)
while time.process_time() < 0.5:
    pass

import redis

store = redis.Redis(port=11094, socket_timeout=None)
store.lmove(f"taken:{name}", "jobs")
while True:
    job = store.blmove("jobs", f"taken:{name}", 0)
    store.sadd("done", job)
    store.lrem(f"taken:{name}", 1, job)
