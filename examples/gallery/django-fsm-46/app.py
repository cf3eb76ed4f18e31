from contextlib import suppress

from django.db import models, transaction
from django_fsm import ConcurrentTransition, ConcurrentTransitionMixin, FSMField, TransitionNotAllowed, transition

import jobs
from variant import SETTINGS

jobs.configure()
mixins = [ConcurrentTransitionMixin] if SETTINGS["mixin"] else []


class Shipment(models.Model):
    order = models.ForeignKey("Order", models.CASCADE)

    class Meta:
        app_label = "shop"


class Refund(models.Model):
    order = models.ForeignKey("Order", models.CASCADE)

    class Meta:
        app_label = "shop"


class Order(*mixins, models.Model):
    state = FSMField(default="paid")

    class Meta:
        app_label = "shop"

    @transition(state, source="paid", target="shipped")
    def ship(self):
        Shipment.objects.create(order=self)

    @transition(state, source="paid", target="cancelled")
    def cancel(self):
        Refund.objects.create(order=self)


def prepare():
    jobs.create_tables(Order, Shipment, Refund)
    Order.objects.create()


def change_order(action, id=None):
    # Both exceptions mean that the order has already been shipped or cancelled.
    with suppress(TransitionNotAllowed, ConcurrentTransition), transaction.atomic():
        order = Order.objects.get()
        getattr(order, action)()
        order.save()


jobs.main(prepare, change_order)
