import tempfile
import uuid
from datetime import timedelta

from django.core.cache import cache
from django.utils import timezone
from rest_framework.test import APITestCase

from accounts.models import Customer, Token
from events.models import Event, Ticket


def from_now(**duration):
    return timezone.now() + timedelta(**duration)


def create_customer(name, **fields):
    fields = {"first_name": name.title(), "last_seen_at": from_now(days=-2), **fields}
    return Customer.objects.create_user(name, f"{name}@example.org", **fields)


class BoxOfficeTest(APITestCase):
    def setUp(self):
        self.enterContext(self.settings(MEDIA_ROOT=self.enterContext(tempfile.TemporaryDirectory())))
        cache.clear()
        self.organizer = create_customer("olga")
        self.ada = create_customer("ada", phone="+442079460123")
        self.event = Event.objects.create(
            organizer=self.organizer, title="Night of Jazz", starts_at=from_now(days=14), capacity=3
        )

    def log_in(self, customer):
        self.client.credentials(HTTP_AUTHORIZATION=f"Bearer {Token.issue(customer)}")

    def seat(self, *customers):
        for customer in customers:
            self.event.tickets.create(code=uuid.uuid4(), customer=customer, status=Ticket.Status.SEATED)
