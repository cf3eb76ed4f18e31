from django.db import transaction
from django.http import HttpResponse
from django.urls import path

from . import tasks


@transaction.atomic
def confirm(request, order):
    if tasks.orders(id=order, status="new").update(status="confirmed"):
        tasks.charge.delay(order)
    return HttpResponse()


urlpatterns = [path("orders/<int:order>/confirm", confirm)]
