from celery import Celery

import shop

app = Celery(broker="redis://localhost:6379")


# Celery requeues the task of a dead child without a limit, so the task counts its own crashes.
@app.task(acks_late=True, reject_on_worker_lost=True, autoretry_for=(Exception,))
def ship(reference):
    shop.ship_or_quarantine(reference)


def serve():
    shop.serve(ship.delay)
