"""Restarts Redis up to 12 times, and submits a job after each restart."""
import time

import testbed

redis = testbed.redis()
shop = testbed.Shop()
testbed.Process("celery --app app worker --concurrency 1 --loglevel info")
shop.complete("first")
for restart in range(12):
    redis.kill()
    time.sleep(4)  # The length of the outage.
    redis.start()
    order = f"after restart {restart}"
    shop.submit(order)
    if not testbed.happens(lambda: order in shop.charges, within=30):
        break
shop.report(order, within=0)
