from datetime import timedelta
from unittest import mock

from django.test import TestCase

from . import tasks
from .models import Order


class ShopTest(TestCase):
    def setUp(self):
        self.order = Order.objects.create(options={"note": "it's a \\"})

    @mock.patch("shop.tasks.charge.delay")
    def test_confirm(self, delay):
        self.client.post(f"/orders/{self.order.id}/confirm")
        delay.assert_called_once_with(self.order.id)

    def test_new_order_does_not_expire(self):
        with self.assertNumQueries(1):
            tasks.expire()

    def test_old_order_expires(self):
        Order.objects.update(created=self.order.created - timedelta(hours=2))
        tasks.expire(dry_run=True)
        tasks.expire()

    @mock.patch("shop.tasks.export")
    def test_export(self, _):
        tasks.export.apply_async()

    def test_refund(self):
        tasks.refund(self.order.id)
        self.fail()
