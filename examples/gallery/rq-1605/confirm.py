"""Lets a worker finish the first job after the API has read that job's status as `queued`."""
import os

from redis import Redis

import testbed

server = testbed.redis()
direct = {"REDIS_URL": os.environ["REDIS_URL"]}
redis = Redis.from_url(direct["REDIS_URL"])


def finish_first_job():
    testbed.Process("python3 app.py worker", direct)
    testbed.wait_for("the first job", lambda: redis.hget("rq:job:check-raced", "status") == b"finished")


testbed.Relay(server).before_reply(b"queued", finish_first_job)
shop = testbed.Shop()
shop.submit("raced")
shop.report("raced", within=5)
