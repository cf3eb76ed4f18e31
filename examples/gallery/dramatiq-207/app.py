import os

import dramatiq
from dramatiq.brokers.redis import RedisBroker

import shop

# The default middleware starts a Prometheus exporter on a fixed port.
dramatiq.set_broker(RedisBroker(url=os.environ["REDIS_URL"], middleware=[]))
charge = dramatiq.actor(shop.charge)

if __name__ == "__main__":
    shop.serve(charge.send)
