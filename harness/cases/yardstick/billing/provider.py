"""The client of the payment provider."""

import requests
from django.conf import settings

from boxoffice.celery import TemporaryError

TIMEOUT = (5, 30)


class Refused(Exception):
    """The provider will never accept this request."""


def charge(order):
    body = {"amount": order.cents, "currency": order.currency, "payment_method": order.payment_method}
    return post("charges", body, timeout=TIMEOUT)["id"]


def post(path, body, key=None, **options):
    headers = {"Authorization": f"Bearer {settings.PAYMENTS_KEY}"}
    if key:
        headers["Idempotency-Key"] = key
    try:
        response = requests.post(f"{settings.PAYMENTS_URL}/{path}", json=body, headers=headers, **options)
    except requests.RequestException as error:
        raise TemporaryError(f"cannot reach the payment provider: {error}") from error
    if response.status_code in (409, 429) or response.status_code >= 500:
        raise TemporaryError(f"the payment provider replied with {response.status_code}")
    if not response.ok:
        raise Refused(response.status_code)
    return response.json()


def refund(order):
    body = {"charge": order.charge_id, "amount": order.cents}
    return post("refunds", body, key=f"refund-{order.pk}")["id"]
