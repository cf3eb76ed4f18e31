from django.contrib import admin

from . import tasks
from .models import Announcement, Event

admin.site.register(Event, list_display=["title", "starts_at", "capacity"])


@admin.register(Announcement)
class AnnouncementAdmin(admin.ModelAdmin):
    list_display = ["subject", "event", "sent_at"]
    actions = ["send"]

    @admin.action(description="Send to all attendees")
    def send(self, request, announcements):
        for announcement in announcements:
            tasks.send_announcement.delay(announcement.pk)
