import os

import courier


def ship(order: str) -> None:
    courier.server.sadd("shipped", order)
    if os.environ["VARIANT"] == "broken":
        courier.server.incr("parcels")


courier.work(ship)
