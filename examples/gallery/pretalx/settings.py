"""pretalx's own settings, with the servers on this machine."""
import os
from urllib.parse import urlsplit

os.environ.update(PRETALX_DATA_DIR="data", PRETALX_DB_TYPE="postgresql", PRETALX_SITE_URL="http://127.0.0.1")
os.environ.setdefault("DATABASE_URL", "postgres://pretalx@localhost/pretalx")
os.environ.setdefault("PRETALX_CELERY_BROKER", "redis://localhost")

from pretalx.settings import *

DATABASES["default"]["NAME"] = urlsplit(os.environ["DATABASE_URL"]).path[1:]
DATABASES["default"]["OPTIONS"] = {"dsn": os.environ["DATABASE_URL"]}
CELERY_RESULT_BACKEND = os.environ["PRETALX_CELERY_BROKER"]
