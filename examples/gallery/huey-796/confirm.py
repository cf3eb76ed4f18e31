"""Sends SIGTERM to the worker during a job, and starts a new worker when it has exited."""
import os, signal

from redis import Redis

import testbed

testbed.redis()
shop = testbed.Shop()
worker = testbed.Process("python3 app.py worker")
shop.complete("first")
shop.submit("interrupted")
redis = Redis.from_url(os.environ["REDIS_URL"])
testbed.wait_for("the worker to take the job", lambda: redis.llen("huey.redis.huey") == 0)
worker.signal(signal.SIGTERM)
worker.finish()
worker.start()
shop.complete("later")
shop.report("interrupted")
