"""Kills the worker during a job."""
import os

from redis import Redis

import testbed

testbed.redis()
# A group receives only the entries that are added after it was created.
Redis.from_url(os.environ["REDIS_URL"]).xgroup_create("orders", "workers", mkstream=True)
testbed.kill_during_job("python3 app.py worker")
