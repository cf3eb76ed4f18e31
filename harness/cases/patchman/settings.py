"""Patchman's own settings, with the addresses of the servers."""
import os
from urllib.parse import urlsplit

from patchman.settings import *

os.environ.setdefault("DATABASE_URL", "postgres://patchman@localhost/patchman")
SECRET_KEY = "gallery-only"
DATABASES["default"] = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": urlsplit(os.environ["DATABASE_URL"]).path[1:],
    "OPTIONS": {"dsn": os.environ["DATABASE_URL"]},
}
CELERY_BROKER_URL = CACHES["default"]["LOCATION"] = os.environ.get("REDIS_URL", "redis://localhost")
import sys
if "test" in sys.argv:
    DATABASES["default"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
    CACHES = {"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}}
    CELERY_BROKER_URL = "memory://"
