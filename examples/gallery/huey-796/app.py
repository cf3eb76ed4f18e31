import os, sys, time

from huey import RedisHuey

import shop
from variant import SETTINGS

huey = RedisHuey(url=os.environ["REDIS_URL"])


@huey.task()
def charge(order):
    time.sleep(2)  # Stands for work that is still running when a deployment stops the worker.
    shop.charge(order)


if sys.argv[1] == "api":
    shop.serve(charge)
else:
    huey.create_consumer(worker_type="process", periodic=False, **SETTINGS).run()
