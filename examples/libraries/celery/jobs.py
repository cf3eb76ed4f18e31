from celery import Celery

import shop

app = Celery(broker="redis://localhost:6379")


@app.task(acks_late=True, autoretry_for=(Exception,))
def ship(reference):
    shop.ship(reference)


def serve():
    shop.serve(ship.delay)
