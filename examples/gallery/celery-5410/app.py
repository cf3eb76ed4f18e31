import os

from celery import Celery

import shop
from variant import SETTINGS

app = Celery("app", broker=os.environ["AMQP_URL"], broker_transport_options=SETTINGS, task_acks_late=True)
charge = app.task(name="charge")(shop.charge)

if __name__ == "__main__":
    shop.serve(charge.delay)
