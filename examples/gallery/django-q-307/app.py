import os, sys, time
from urllib.parse import urlparse

import django
from django.conf import settings
from django.core.management import execute_from_command_line

import shop
from variant import SETTINGS


def charge(order):
    shop.charge(order)
    time.sleep(3)  # Stands for work that takes longer than the affected `retry`.


if __name__ == "__main__":
    url = urlparse(os.environ["DATABASE_URL"])
    database = {"NAME": url.path[1:], "USER": url.username, "PASSWORD": url.password, "HOST": url.hostname, "PORT": url.port}
    settings.configure(
        SECRET_KEY="gallery",
        INSTALLED_APPS=["django_q"],
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}},
        Q_CLUSTER={"orm": "default", "workers": 2, "timeout": 30, "scheduler": False, "poll": 0.5, **SETTINGS},
    )
    django.setup()
    if sys.argv[1] == "api":
        from django_q.tasks import async_task

        shop.serve(lambda order: async_task("app.charge", order))
    else:
        execute_from_command_line()
