from django.db import models


class Export(models.Model):
    Status = models.TextChoices("Status", "PENDING RUNNING READY")

    event = models.ForeignKey("events.Event", models.CASCADE)
    status = models.CharField(max_length=10, choices=Status, default=Status.PENDING)
    file = models.FileField(upload_to="exports", blank=True)
    created_at = models.DateTimeField(auto_now_add=True)
