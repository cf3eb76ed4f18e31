from datetime import timedelta

from django.db import models


class Order(models.Model):
    status = models.TextField(default="new")
    is_gift = models.BooleanField(default=False)
    options = models.JSONField(default=dict)
    signature = models.BinaryField(default=b"\0\xff")
    created = models.DateTimeField(auto_now_add=True)
    validity = models.DurationField(default=timedelta(hours=1))
