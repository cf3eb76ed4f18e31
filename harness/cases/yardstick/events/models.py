from django.conf import settings
from django.db import models


class Event(models.Model):
    organizer = models.ForeignKey(settings.AUTH_USER_MODEL, models.PROTECT, related_name="events")
    title = models.CharField(max_length=200)
    starts_at = models.DateTimeField()
    capacity = models.PositiveIntegerField()
    poster = models.ImageField(upload_to="posters", blank=True)
    thumbnail = models.ImageField(upload_to="thumbnails", blank=True)


class Ticket(models.Model):
    Status = models.TextChoices("Status", "SEATED WAITLISTED")

    code = models.UUIDField(unique=True)
    event = models.ForeignKey(Event, models.CASCADE, related_name="tickets")
    customer = models.ForeignKey(settings.AUTH_USER_MODEL, models.PROTECT)
    status = models.CharField(max_length=10, choices=Status)
    reminded_at = models.DateTimeField(null=True, blank=True)


class Availability(models.Model):
    """A database view with the free seats of each event."""

    event = models.OneToOneField(Event, models.DO_NOTHING, primary_key=True)
    seats_left = models.IntegerField()

    class Meta:
        managed = False


class Announcement(models.Model):
    event = models.ForeignKey(Event, models.CASCADE)
    subject = models.CharField(max_length=200)
    text = models.TextField()
    sent_at = models.DateTimeField(null=True, blank=True)
