"""Runs a command of Django, or serves the API."""
import sys

import django
from django.conf import settings
from django.core.management import execute_from_command_line

import shop

settings.configure(
    SECRET_KEY="only for this example",
    INSTALLED_APPS=["django_q"],
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "localhost", "NAME": "shop", "USER": "shop"}},
    Q_CLUSTER={"orm": "default", "workers": 1, "timeout": 30},
)

if sys.argv[1] == "serve":
    django.setup()
    from django_q.tasks import async_task

    shop.serve(lambda reference: async_task("shop.ship_or_quarantine", reference))
else:
    execute_from_command_line()
