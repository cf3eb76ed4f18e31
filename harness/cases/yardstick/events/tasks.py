import io
import logging
from datetime import timedelta
from pathlib import PurePath

from celery import shared_task
from django.core.files.base import ContentFile
from django.db import transaction
from django.utils import timezone
from PIL import Image, ImageOps

from accounts import audit
from accounts.models import Customer
from boxoffice import mail
from boxoffice.celery import ReliableTask

from . import pages
from .models import Announcement, Availability, Event, Ticket

logger = logging.getLogger(__name__)

THUMBNAIL_SIZE = (160, 240)
REMINDER_LEAD = timedelta(hours=24)


@shared_task(base=ReliableTask, bind=True)
def book_seat(self, event_id, customer_id):
    """Gives the customer a seat, or a place on the waiting list. The ID of the task is the ticket's code."""
    with transaction.atomic():
        seats_left = Availability.objects.get(event_id=event_id).seats_left
        status = Ticket.Status.SEATED if seats_left > 0 else Ticket.Status.WAITLISTED
        ticket = Ticket(code=self.request.id, event_id=event_id, customer_id=customer_id, status=status)
        Ticket.objects.bulk_create([ticket], ignore_conflicts=True)
    return Ticket.objects.get(code=self.request.id).status


@shared_task(base=ReliableTask, ignore_result=True)
def make_thumbnail(event_id):
    event = Event.objects.get(pk=event_id)
    if not event.poster:
        return
    output = io.BytesIO()
    with event.poster.open() as file, Image.open(file) as image:
        ImageOps.fit(image.convert("RGB"), THUMBNAIL_SIZE).save(output, "JPEG")
    event.thumbnail.save(f"{PurePath(event.poster.name).stem}.jpg", ContentFile(output.getvalue()), save=False)
    # The organizer may have replaced the poster in the meantime.
    Event.objects.filter(pk=event_id, poster=event.poster.name).update(thumbnail=event.thumbnail.name)
    pages.refresh(event_id)


@shared_task
def send_reminders():
    now = timezone.now()
    due = Ticket.objects.filter(
        status=Ticket.Status.SEATED, reminded_at=None, event__starts_at__range=(now, now + REMINDER_LEAD)
    )
    for ticket in due.select_related("customer", "event").order_by("pk"):
        if Ticket.objects.filter(pk=ticket.pk, reminded_at=None).update(reminded_at=now):
            mail.send(ticket.customer, f"Reminder: {ticket.event.title}", "reminder", {"ticket": ticket})
            logger.info("sent a reminder for ticket %s", ticket.pk)


def attendees(event_id):
    seated = Customer.objects.filter(ticket__event_id=event_id, ticket__status=Ticket.Status.SEATED)
    return seated.distinct().order_by("pk")


@shared_task(base=ReliableTask)
def send_announcement(announcement_id):
    unsent = Announcement.objects.filter(pk=announcement_id, sent_at=None).select_related("event")
    with transaction.atomic():
        announcement = unsent.select_for_update(of=["self"]).first()
        if announcement is None:
            return
        for customer in attendees(announcement.event_id):
            mail.send(customer, announcement.subject, "announcement", {"announcement": announcement})
        unsent.update(sent_at=timezone.now())
        audit.record("announcement.sent", announcement)
