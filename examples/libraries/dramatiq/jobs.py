import dramatiq
from dramatiq.brokers.redis import RedisBroker

import shop

dramatiq.set_broker(RedisBroker())


@dramatiq.actor(max_retries=6)
def ship(reference):
    shop.ship_or_quarantine(reference)


def serve():
    shop.serve(ship.send)
