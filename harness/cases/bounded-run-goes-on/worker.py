import json

import redis
from kit.lists import jobs

store = redis.Redis()
for message in jobs(store):
    # Bug: a job that runs again counts twice.
    store.incr(json.loads(message)["job"])
