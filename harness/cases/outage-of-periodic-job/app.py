"""An hourly job switches off expired coupons."""

import os

from celery import Celery
from kit import database
from kit.workers import main

SCHEMA = "create table coupons as select 'spring' as code, true as active, date '2020-01-01' as ends"

app = Celery("app", broker=os.environ.get("REDIS_URL"))
app.conf.beat_schedule = {"expire": {"task": "expire", "schedule": 3600}}


@app.task(name="expire")
def expire():
    with database() as db:
        db.execute("update coupons set active = false where active and ends < now()")


def send():
    expire.delay()


if __name__ == "__main__":
    main(globals())
