import json
import logging
import os
import tempfile

import redis

logging.basicConfig(filename="worker.log", level="INFO", format="[%(asctime)s] [%(levelname)s] %(message)s")
store = redis.Redis(host="redis")
logging.info("started as %d", os.getpid())
open(f"worker-{os.getpid()}.pid", "w").close()
while store.lmove("busy", "jobs"):
    pass
while True:
    try:
        raw = store.lindex("busy", 0) or store.blmove("jobs", "busy", 1)
        if raw:
            logging.info("received a job")
            with tempfile.NamedTemporaryFile():
                store.sadd("shipped", json.loads(raw)["id"])
            store.lrem("busy", 1, raw)
    except redis.RedisError:
        logging.exception("will try again")
