import os

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.middleware import Retries

import shop

# The default middleware starts a Prometheus exporter on a fixed port.
dramatiq.set_broker(RedisBroker(url=os.environ["REDIS_URL"], middleware=[Retries(min_backoff=500, max_backoff=1000)]))
charge = dramatiq.actor(shop.charge)

if __name__ == "__main__":
    shop.serve(charge.send)
