"""A Celery task on Redis with every timer at its default."""
import os, sys, urllib.request

from celery import Celery

app = Celery("shop", broker=os.environ["REDIS_URL"])
app.conf.task_acks_late = True


@app.task(name="charge")
def charge(order):
    headers = {"Idempotency-Key": order} if os.environ["SEND_KEY"] else {}
    urllib.request.urlopen(urllib.request.Request(os.environ["BANK_URL"] + "/charges", order.encode(), headers))


if __name__ == "__main__":
    charge.delay(sys.argv[1])
