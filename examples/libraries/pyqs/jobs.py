from pyqs import task

import shop


@task(queue="jobs")
def ship(reference):
    shop.ship_or_quarantine(reference)


def serve():
    shop.serve(ship.delay)
