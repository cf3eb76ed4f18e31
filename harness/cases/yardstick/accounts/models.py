import hashlib
import secrets
from datetime import timedelta

from django.contrib.auth.models import AbstractUser
from django.db import models
from django.utils import timezone


class Customer(AbstractUser):
    phone = models.CharField(max_length=20, blank=True)
    points = models.IntegerField(default=0)
    last_seen_at = models.DateTimeField(null=True, blank=True)


class Token(models.Model):
    LIFETIME = timedelta(days=30)

    customer = models.ForeignKey(Customer, models.CASCADE, related_name="tokens")
    digest = models.CharField(max_length=64, unique=True)
    expires_at = models.DateTimeField()

    @staticmethod
    def hash(key):
        return hashlib.sha256(key.encode()).hexdigest()

    @classmethod
    def issue(cls, customer):
        """Returns a new key. Only its digest is stored."""
        key = secrets.token_urlsafe()
        cls.objects.create(customer=customer, digest=cls.hash(key), expires_at=timezone.now() + cls.LIFETIME)
        return key


class PointsEntry(models.Model):
    reference = models.UUIDField(unique=True)
    customer = models.ForeignKey(Customer, models.CASCADE)
    points = models.IntegerField()
    reason = models.CharField(max_length=100)


class AuditEntry(models.Model):
    action = models.CharField(max_length=50)
    subject = models.CharField(max_length=50)
    details = models.JSONField(default=dict)
    created_at = models.DateTimeField(auto_now_add=True)

    class Meta:
        db_table = "audit_log"
