import os

from celery import Celery, Task
from celery.schedules import crontab
from django.db import InterfaceError, OperationalError

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "boxoffice.settings")

app = Celery("boxoffice")
app.config_from_object("django.conf:settings", namespace="CELERY")
app.autodiscover_tasks()
app.conf.beat_schedule = {
    "expire-orders": {"task": "billing.tasks.expire_orders", "schedule": crontab(minute="*/10")},
    "send-reminders": {"task": "events.tasks.send_reminders", "schedule": crontab(minute=0)},
    "purge-tokens": {"task": "accounts.tasks.purge_tokens", "schedule": crontab(hour=3, minute=15)},
    "purge-exports": {"task": "exports.tasks.purge_exports", "schedule": crontab(hour=3, minute=45)},
}


class TemporaryError(Exception):
    """A service that we depend on has failed, and may work again later."""


class ReliableTask(Task):
    """The base of tasks that no schedule repeats. Such a task can run more than once."""

    acks_late = True
    reject_on_worker_lost = True
    autoretry_for = (TemporaryError, OperationalError, InterfaceError)
    retry_backoff = 5
    max_retries = 8
