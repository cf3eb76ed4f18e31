import logging
import uuid
from datetime import timedelta

from celery import shared_task
from django.core.files.base import ContentFile
from django.utils import timezone

from boxoffice.celery import ReliableTask

from . import attendees
from .models import Export

logger = logging.getLogger(__name__)

RETENTION = timedelta(days=7)


@shared_task(base=ReliableTask)
def build_export(export_id):
    exports = Export.objects.filter(pk=export_id)
    if not exports.filter(status=Export.Status.PENDING).update(status=Export.Status.RUNNING):
        return
    export = exports.get()
    # The name is random, because the link to the file needs no login.
    export.file.save(f"{uuid.uuid4()}.csv", ContentFile(attendees.as_csv(export.event_id)), save=False)
    exports.update(status=Export.Status.READY, file=export.file.name)
    logger.info("built export %s", export_id)


@shared_task
def purge_exports():
    for export in Export.objects.filter(created_at__lt=timezone.now() - RETENTION):
        export.file.delete(save=False)
        export.delete()
