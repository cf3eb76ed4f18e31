import io

from django.core import mail
from django.core.files.uploadedfile import SimpleUploadedFile
from PIL import Image

from events import tasks
from events.models import Announcement, Event

from .base import BoxOfficeTest, create_customer, from_now


class BookingTest(BoxOfficeTest):
    def test_last_seat_is_booked(self):
        self.seat(self.organizer, create_customer("bob"))
        self.log_in(self.ada)
        code = self.client.post(f"/api/events/{self.event.pk}/bookings").data["code"]
        self.assertEqual(self.event.tickets.get(code=code).status, "SEATED")
        self.assertEqual(self.client.get(f"/api/events/{self.event.pk}").data["seats_left"], 0)

    def test_full_event_has_a_waiting_list(self):
        Event.objects.update(capacity=0)
        self.assertEqual(tasks.book_seat.delay(self.event.pk, self.ada.pk).get(), "WAITLISTED")


class PosterTest(BoxOfficeTest):
    def upload(self, content):
        self.log_in(self.organizer)
        with self.captureOnCommitCallbacks(execute=True):
            image = SimpleUploadedFile("poster.png", content)
            return self.client.put(f"/api/events/{self.event.pk}/poster", {"image": image})

    def test_poster_gets_a_thumbnail(self):
        content = io.BytesIO()
        Image.new("RGB", (400, 600), "navy").save(content, "PNG")
        self.assertEqual(self.upload(content.getvalue()).status_code, 200)
        self.event.refresh_from_db()
        self.assertEqual((self.event.thumbnail.width, self.event.thumbnail.height), tasks.THUMBNAIL_SIZE)

    def test_poster_must_be_an_image(self):
        self.assertEqual(self.upload(b"plain text").status_code, 400)


class MailTest(BoxOfficeTest):
    def test_reminder_is_sent_once(self):
        self.seat(self.ada)
        Event.objects.update(starts_at=from_now(hours=20))
        tasks.send_reminders()
        tasks.send_reminders()
        self.assertEqual([message.subject for message in mail.outbox], ["Reminder: Night of Jazz"])

    def test_announcement_reaches_each_attendee(self):
        self.seat(self.ada, self.ada, create_customer("bob"))
        announcement = Announcement.objects.create(event=self.event, subject="New hall", text="We are in hall B.")
        tasks.send_announcement(announcement.pk)
        self.assertEqual([message.to for message in mail.outbox], [["ada@example.org"], ["bob@example.org"]])
