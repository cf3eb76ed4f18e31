import json

import redis
from kit.lists import jobs

store = redis.Redis("redis")
for job in jobs(store):
    if json.loads(job).get("type") == "tag":
        store.sadd("tags", "new")
    else:
        store.incr("parcels")
