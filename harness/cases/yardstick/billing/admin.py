from django.contrib import admin

from . import tasks
from .models import Order


@admin.register(Order)
class OrderAdmin(admin.ModelAdmin):
    list_display = ["id", "customer", "event", "cents", "status"]
    actions = ["refund"]

    @admin.action(description="Refund in full")
    def refund(self, request, orders):
        for order in orders:
            tasks.refund_order.delay(order.pk)
