from django.core.files.base import ContentFile
from django.core.files.storage import default_storage

from exports import tasks
from exports.models import Export

from .base import BoxOfficeTest, from_now


class ExportTest(BoxOfficeTest):
    def test_export_lists_attendees(self):
        self.seat(self.ada, self.ada)
        tasks.build_export(Export.objects.create(event=self.event).pk)
        with Export.objects.get(status="READY").file.open("r") as file:
            self.assertIn("Ada,ada@example.org,+442079460123,SEATED,2,London", file.read())

    def test_old_export_is_purged_with_its_file(self):
        export = Export.objects.create(event=self.event, status="READY", file=ContentFile(b"name\n", "old.csv"))
        Export.objects.update(created_at=from_now(days=-8))
        tasks.purge_exports()
        self.assertFalse(Export.objects.exists())
        self.assertFalse(default_storage.exists(export.file.name))
