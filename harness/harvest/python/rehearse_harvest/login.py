# Logs the user with the primary key `pk` in to a Django application, with a session that also has `data`. It runs in the
# deployment, and prints the headers for the first scheme of each kind that the application accepts.
from django.apps import apps
from django.conf import settings
from django.contrib.auth import get_user_model
from django.test import Client

user = get_user_model()._default_manager.get(pk=pk)
headers = {}
if apps.is_installed("django.contrib.sessions") or any("Session" in name for name in settings.MIDDLEWARE):
    client = Client()
    client.force_login(user)
    session = client.session
    session.update(data)
    session.save()
    headers["cookie"] = f"{settings.SESSION_COOKIE_NAME}={session.session_key}"
schemes = []
if hasattr(settings, "REST_FRAMEWORK"):
    from rest_framework.authentication import TokenAuthentication
    from rest_framework.settings import api_settings

    schemes = api_settings.DEFAULT_AUTHENTICATION_CLASSES
for scheme in reversed(schemes):
    if issubclass(scheme, TokenAuthentication):
        token, _ = scheme().get_model().objects.get_or_create(user=user)
        headers["authorization"] = f"{scheme.keyword} {token.key}"
    elif hasattr(scheme, "get_validated_token"):
        from rest_framework_simplejwt.settings import api_settings as jwt
        from rest_framework_simplejwt.tokens import AccessToken

        headers["authorization"] = f"{jwt.AUTH_HEADER_TYPES[0]} {AccessToken.for_user(user)}"
if "authorization" not in headers and apps.is_installed("rest_framework.authtoken"):
    from rest_framework.authtoken.models import Token

    headers["authorization"] = f"Token {Token.objects.get_or_create(user=user)[0].key}"
print()
for name, value in headers.items():
    print(f"{name}: {value}")
