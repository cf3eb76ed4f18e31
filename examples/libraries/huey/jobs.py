from huey import RedisHuey
from huey.signals import SIGNAL_INTERRUPTED

import shop

huey = RedisHuey()


@huey.task(retries=3, retry_delay=120)
def ship(reference):
    shop.ship(reference)


# SIGTERM interrupts the running task, which is no longer in Redis.
@huey.signal(SIGNAL_INTERRUPTED)
def requeue(_signal, task):
    huey.enqueue(task)


def serve():
    shop.serve(ship)
