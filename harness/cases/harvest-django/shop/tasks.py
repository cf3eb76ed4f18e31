from urllib.request import Request, urlopen

from celery import Celery
from django.db.models import F
from django.utils import timezone

app = Celery(broker="redis://localhost/1")


def orders(**conditions):
    from .models import Order

    return Order.objects.filter(**conditions)


@app.task(name="charge")
def charge(order):
    if orders(id=order, status="confirmed").exists():
        urlopen(Request("http://pay.example.com/charges", b"", {"Idempotency-Key": str(order)}), timeout=10).close()


@app.task(name="expire")
def expire(dry_run=False):
    if dry_run:
        return
    orders(created__lt=timezone.now() - F("validity")).update(status="expired")


@app.task(name="export")
def export():
    raise KeyError("format")


@app.task(name="refund")
def refund(order):
    orders(id=order).update(status="refunded")
