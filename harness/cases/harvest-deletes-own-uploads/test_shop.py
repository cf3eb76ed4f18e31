import tempfile

from django.core.files.base import ContentFile
from django.core.files.storage import default_storage
from django.test import TestCase

from shop import tasks
from shop.models import Photo


class Photos(TestCase):
    def setUp(self):
        self.enterContext(self.settings(MEDIA_ROOT=self.enterContext(tempfile.TemporaryDirectory())))
        self.photo = Photo.objects.create(file=ContentFile(b"a", "a.txt"))

    def test_thumbnail(self):
        tasks.make_thumbnail(self.photo.id)

    def test_purge(self):
        default_storage.save("photos/b.txt", ContentFile(b"b"))
        tasks.purge_orphans()
        self.assertEqual(default_storage.listdir("photos")[1], ["a.txt"])
