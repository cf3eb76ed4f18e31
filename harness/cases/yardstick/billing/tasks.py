import logging
from datetime import timedelta

from celery import shared_task
from django.db import transaction
from django.utils import timezone

from accounts import audit
from boxoffice import mail
from boxoffice.celery import ReliableTask, TemporaryError

from . import provider, receipts
from .models import Order

logger = logging.getLogger(__name__)

TIME_TO_PAY = timedelta(minutes=30)


@shared_task(base=ReliableTask)
def charge_order(order_id):
    with transaction.atomic():
        order = Order.objects.select_for_update().get(pk=order_id)
        if order.status == Order.Status.CONFIRMED:
            try:
                order.charge_id = provider.charge(order)
                order.status = Order.Status.PAID
            except provider.Refused as refusal:
                logger.warning("the charge of order %s was refused: %s", order_id, refusal)
                order.status = Order.Status.DECLINED
            order.save(update_fields=["status", "charge_id"])
    if order.status == Order.Status.PAID and order.receipt_sent_at is None:
        try:
            send_receipt.delay(order_id)
        except Exception as error:
            # After an error reply from Redis, kombu can raise an AttributeError.
            raise TemporaryError("cannot enqueue the receipt") from error
    return order.status


@shared_task(base=ReliableTask, ignore_result=True)
def send_receipt(order_id):
    with transaction.atomic():
        order = Order.objects.select_for_update(of=["self"]).select_related("customer", "event").get(pk=order_id)
        if order.receipt_sent_at:
            return
        attachment = (f"receipt-{order_id}.pdf", receipts.render(order), "application/pdf")
        context = {"order": order, "total": receipts.total(order)}
        mail.send(order.customer, "Your receipt", "receipt", context, [attachment])
        order.receipt_sent_at = timezone.now()
        order.save(update_fields=["receipt_sent_at"])


@shared_task(base=ReliableTask)
def refund_order(order_id):
    paid = Order.objects.filter(pk=order_id, status=Order.Status.PAID)
    order = paid.first()
    if order is None:
        return
    try:
        refund_id = provider.refund(order)
    except provider.Refused as refusal:
        logger.error("the refund of order %s was refused: %s", order_id, refusal)
        audit.record("refund.refused", order)
        return
    paid.update(status=Order.Status.REFUNDED)
    logger.info("refunded order %s as %s", order_id, refund_id)


@shared_task
def expire_orders():
    overdue = Order.objects.filter(status=Order.Status.OPEN, created_at__lt=timezone.now() - TIME_TO_PAY)
    return overdue.update(status=Order.Status.EXPIRED)
