from unittest import mock

from django.core import mail

from billing import tasks
from billing.models import Order

from .base import BoxOfficeTest, from_now


class BillingTest(BoxOfficeTest):
    def setUp(self):
        super().setUp()
        self.post = self.enterContext(mock.patch("billing.provider.requests.post"))
        self.post.return_value = mock.Mock(status_code=201, ok=True, json=lambda: {"id": "ch_1"})

    def order(self, **fields):
        return Order.objects.create(customer=self.ada, event=self.event, cents=4500, **fields)

    def test_payment_charges_and_sends_a_receipt(self):
        order = self.order()
        self.log_in(self.ada)
        self.client.post(f"/api/orders/{order.pk}/pay", {"payment_method": "pm_visa"}, format="json")
        order.refresh_from_db()
        self.assertEqual((order.status, order.charge_id), ("PAID", "ch_1"))
        self.assertIn("€45.00", mail.outbox[0].body)
        self.assertTrue(mail.outbox[0].attachments[0].content.startswith(b"%PDF"))

    def test_order_of_another_customer_is_not_found(self):
        self.log_in(self.organizer)
        response = self.client.post(f"/api/orders/{self.order().pk}/pay", {"payment_method": "pm_visa"})
        self.assertEqual(response.status_code, 404)

    def test_refused_card_declines_the_order(self):
        self.post.return_value = mock.Mock(status_code=402, ok=False)
        self.assertEqual(tasks.charge_order(self.order(status="CONFIRMED", payment_method="pm_visa").pk), "DECLINED")
        self.assertEqual(mail.outbox, [])

    def test_refund_is_made_once(self):
        order = self.order(status="PAID", charge_id="ch_1")
        tasks.refund_order(order.pk)
        tasks.refund_order(order.pk)
        self.post.assert_called_once()
        self.assertEqual(Order.objects.get().status, "REFUNDED")

    def test_only_old_open_orders_expire(self):
        self.order()
        self.order(status="PAID")
        Order.objects.update(created_at=from_now(hours=-1))
        self.assertEqual(tasks.expire_orders(), 1)
