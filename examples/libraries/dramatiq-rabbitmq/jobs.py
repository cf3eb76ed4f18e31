import dramatiq
from dramatiq.brokers.rabbitmq import RabbitmqBroker

import shop

dramatiq.set_broker(RabbitmqBroker(url="amqp://localhost:5672", confirm_delivery=True))


@dramatiq.actor(max_retries=6)
def ship(reference):
    shop.ship_or_quarantine(reference)


def serve():
    shop.serve(ship.send)
