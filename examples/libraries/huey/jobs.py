from huey import RedisHuey

import shop

huey = RedisHuey()


@huey.task(retries=3, retry_delay=120)
def ship(reference):
    shop.ship(reference)


def serve():
    shop.serve(ship)
