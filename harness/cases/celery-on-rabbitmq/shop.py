"""A Celery task on RabbitMQ that retries after Celery's default delay of three minutes."""
import os, sys, urllib.request

from celery import Celery

app = Celery("shop", broker=os.environ["BROKER_URL"])
app.conf.task_acks_late = True


@app.task(name="charge", autoretry_for=[OSError])
def charge(order):
    urllib.request.urlopen(os.environ["BANK_URL"] + "/charges", order.encode())


if __name__ == "__main__":
    charge.delay(sys.argv[1])
