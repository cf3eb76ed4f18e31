import importlib
import json
import sys

import redis
from kit.lists import jobs

sys.path.append("../libs")
rules = importlib.import_module("rules")

store = redis.Redis()
if sys.argv[1:]:
    store.lpush("jobs", json.dumps({rules.FIELD: sys.argv[1]}))
else:
    for job in jobs(store):
        ship = store.sadd if rules.ships_once() else store.rpush
        ship("shipped", json.loads(job)[rules.FIELD])
