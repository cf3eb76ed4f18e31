import dramatiq
from dramatiq_sqs import SQSBroker

import shop

# With the default, the job of a crashed worker stays invisible for twelve hours.
dramatiq.set_broker(SQSBroker(visibility_timeout=30))


@dramatiq.actor(max_retries=6)
def ship(reference):
    shop.ship_or_quarantine(reference)


def serve():
    shop.serve(ship.send)
