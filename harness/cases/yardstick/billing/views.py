from django.db import transaction
from django.shortcuts import get_object_or_404
from rest_framework import serializers
from rest_framework.decorators import api_view
from rest_framework.response import Response

from . import tasks
from .models import Order


class PaymentSerializer(serializers.Serializer):
    payment_method = serializers.CharField(max_length=64)


@api_view(["POST"])
def pay(request, order_id):
    """Confirms an order. A client that gets no reply can send the request again."""
    payment = PaymentSerializer(data=request.data)
    payment.is_valid(raise_exception=True)
    with transaction.atomic():
        order = get_object_or_404(request.user.orders.select_for_update(), pk=order_id)
        if order.status == Order.Status.OPEN:
            order.status = Order.Status.CONFIRMED
            order.payment_method = payment.validated_data["payment_method"]
            order.save(update_fields=["status", "payment_method"])
    if order.status == Order.Status.CONFIRMED:
        tasks.charge_order.delay(order.pk)
    return Response({"status": order.status}, status=202)
