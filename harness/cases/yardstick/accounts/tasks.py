import logging

from celery import shared_task
from django.db import transaction
from django.utils import timezone

from boxoffice.celery import ReliableTask

from . import audit
from .models import Customer, PointsEntry, Token

logger = logging.getLogger(__name__)


@shared_task(base=ReliableTask, bind=True)
def award_points(self, customer_id, points, reason):
    """Adds loyalty points. The ID of the task identifies the award, so a retry adds nothing."""
    with transaction.atomic():
        customer = Customer.objects.get(pk=customer_id)
        _, is_new = PointsEntry.objects.get_or_create(
            reference=self.request.id, defaults={"customer": customer, "points": points, "reason": reason}
        )
        if is_new:
            customer.points += points
            customer.save(update_fields=["points"])
            audit.record("points.awarded", customer, points=points)
    return customer.points


@shared_task(base=ReliableTask)
def erase_customer(customer_id):
    """Removes personal data. The row stays, because the orders are kept for the accounts."""
    with transaction.atomic():
        customer = Customer.objects.select_for_update().get(pk=customer_id)
        if customer.username == f"erased:{customer_id}":
            return
        customer.username = f"erased:{customer_id}"
        customer.first_name = customer.last_name = customer.email = customer.phone = ""
        customer.is_active = False
        customer.set_unusable_password()
        customer.save()
        customer.tokens.all().delete()
        audit.record("customer.erased", customer)
    logger.info("erased customer %s", customer_id)


@shared_task
def purge_tokens():
    count, _ = Token.objects.filter(expires_at__lt=timezone.now()).delete()
    logger.info("purged %s tokens", count)
    return count
