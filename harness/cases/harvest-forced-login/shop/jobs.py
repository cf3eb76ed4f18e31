import os

from celery import Celery

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
app = Celery("shop", broker="redis://redis")


@app.task
def rename(user_id, name):
    from django.contrib.auth.models import User

    User.objects.filter(id=user_id).update(first_name=name)


@app.task
def import_names(file):
    from django.conf import settings
    from django.contrib.auth.models import User

    name = (settings.REPORTS / file).read_text()
    if name:
        User.objects.update(last_name=name)
