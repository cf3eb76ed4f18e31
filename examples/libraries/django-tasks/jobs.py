"""Runs a command of Django, or serves the API."""
import sys
from datetime import timedelta

import django
import shop
from django.conf import settings
from django.core.management import execute_from_command_line
from django.tasks import task
from django.utils import timezone

MAX_ATTEMPTS = 10

if not settings.configured:
    settings.configure(
        SECRET_KEY="only for this example",
        INSTALLED_APPS=["django_tasks_db"],
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "localhost", "NAME": "shop", "USER": "shop"}},
        TASKS={"default": {"BACKEND": "django_tasks_db.DatabaseBackend"}},
    )
    django.setup()


@task
def ship(reference: str, attempt: int = 1) -> None:
    try:
        shop.ship(reference)
    except (OSError, shop.psycopg2.Error):
        # Django does not retry a task.
        if attempt == MAX_ATTEMPTS:
            raise
        ship.using(run_after=timezone.now() + timedelta(seconds=2**attempt)).enqueue(reference, attempt + 1)


def enqueue(reference: str) -> None:
    # A worker imports the task by the name of its module, which must not be `__main__`.
    import jobs

    jobs.ship.enqueue(reference)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        shop.serve(enqueue)
    else:
        execute_from_command_line()
