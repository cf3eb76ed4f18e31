from django.conf import settings
from django.db import models


class Order(models.Model):
    """A trigger copies each change of `status` to the audit log."""

    Status = models.TextChoices("Status", "OPEN CONFIRMED PAID DECLINED REFUNDED EXPIRED")

    customer = models.ForeignKey(settings.AUTH_USER_MODEL, models.PROTECT, related_name="orders")
    event = models.ForeignKey("events.Event", models.PROTECT)
    cents = models.PositiveIntegerField()
    currency = models.CharField(max_length=3, default="EUR")
    status = models.CharField(max_length=10, choices=Status, default=Status.OPEN)
    payment_method = models.CharField(max_length=64, blank=True)
    charge_id = models.CharField(max_length=64, blank=True)
    receipt_sent_at = models.DateTimeField(null=True, blank=True)
    created_at = models.DateTimeField(auto_now_add=True)
