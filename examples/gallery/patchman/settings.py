"""Patchman's own settings, with the addresses of the servers."""
import os
from urllib.parse import urlsplit

from patchman.settings import *
from variant import SETTINGS

os.environ.setdefault("DATABASE_URL", "postgres://patchman@localhost/patchman")
SECRET_KEY = "gallery-only"
DATABASES["default"] = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": urlsplit(os.environ["DATABASE_URL"]).path[1:],
    "OPTIONS": {"dsn": os.environ["DATABASE_URL"]},
}
if SETTINGS.get("mysql"):
    import pymysql

    pymysql.install_as_MySQLdb()
    DATABASES["default"] = {"ENGINE": "django.db.backends.mysql", "NAME": "patchman", "USER": "patchman", "HOST": "127.0.0.1"}
CELERY_BROKER_URL = CACHES["default"]["LOCATION"] = os.environ.get("REDIS_URL", "redis://localhost")
# Patchman retries unprocessed reports every five minutes. Its other periodic tasks are left out.
CELERY_BEAT_SCHEDULE = {"retry": {"task": "reports.tasks.process_reports", "schedule": 300}}
# A scenario rejects messages without a job ID, so this task uses a queue that the manifest does not declare.
CELERY_TASK_ROUTES = {"reports.tasks.process_reports": {"queue": "periodic"}}
CELERY_TASK_QUEUES = {"celery": {}, "periodic": {"routing_key": "periodic"}}
CELERY_BEAT_SCHEDULER = "celery.beat:Scheduler"
