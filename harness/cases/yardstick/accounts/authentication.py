from django.utils import timezone
from rest_framework.authentication import TokenAuthentication
from rest_framework.exceptions import AuthenticationFailed

from .models import Customer, Token


class BearerAuthentication(TokenAuthentication):
    keyword = "Bearer"

    def authenticate_credentials(self, key):
        now = timezone.now()
        valid = Token.objects.filter(expires_at__gt=now, customer__is_active=True)
        token = valid.select_related("customer").filter(digest=Token.hash(key)).first()
        if token is None:
            raise AuthenticationFailed("The token is invalid or has expired.")
        Customer.objects.filter(pk=token.customer_id).update(last_seen_at=now)
        return token.customer, token
