import os

from celery import Celery

import shop

app = Celery("app", broker=os.environ["REDIS_URL"], task_acks_late=True)
charge = app.task(name="charge")(shop.charge)

if __name__ == "__main__":
    shop.serve(charge.delay)
