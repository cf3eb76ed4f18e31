import os, django
os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")
from celery import Celery
from django.apps import apps
if not apps.ready and not apps.loading: django.setup()
from django.core.files.storage import default_storage
from .models import Photo
app = Celery("shop", broker="redis://localhost:6379/0")

@app.task(acks_late=True)
def make_thumbnail(id):
    photo = Photo.objects.get(id=id)
    name = default_storage.save("thumbnails/small.txt", photo.file)
    Photo.objects.filter(id=id).update(caption=name)

@app.task
def purge_orphans():
    used = set(Photo.objects.values_list("file", flat=True))
    for name in default_storage.listdir("photos")[1]:
        if f"photos/{name}" not in used:
            default_storage.delete(f"photos/{name}")
