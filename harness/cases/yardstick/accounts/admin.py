from django.contrib import admin
from django.contrib.auth.admin import UserAdmin

from . import tasks
from .models import Customer


@admin.register(Customer)
class CustomerAdmin(UserAdmin):
    list_display = ["username", "email", "points", "last_seen_at"]
    actions = ["apologize"]

    @admin.action(description="Award 100 points as an apology")
    def apologize(self, request, customers):
        for customer in customers:
            tasks.award_points.delay(customer.pk, 100, "apology")
