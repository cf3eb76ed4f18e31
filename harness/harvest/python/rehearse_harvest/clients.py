"""Reports the requests of a test client, in the form in which a real client would send them."""
import glob
import importlib
import io
import json
import os
import shutil
import sys
from http.cookies import SimpleCookie
from urllib.parse import quote

from .hooks import SETTINGS, observe, open_file

SAFE_METHODS = ("GET", "HEAD", "OPTIONS")


def describe(method, path, headers, body):
    headers = {name.lower(): str(value) for name, value in headers if name.lower() not in ("content-length", "connection")}
    if headers.get("host", "testserver") == "testserver":
        headers["host"] = "localhost"
    return {"method": method, "path": path, "headers": headers, "body": body}


def from_wsgi(environ, stream):
    """Describes a request, and replaces its used body with a new `stream`."""
    if environ["REQUEST_METHOD"] in SAFE_METHODS:
        return None
    body = environ["wsgi.input"].read()
    environ["wsgi.input"] = stream(body)
    path = quote(environ["PATH_INFO"].encode("latin-1"))
    if environ.get("QUERY_STRING"):
        path += f"?{environ['QUERY_STRING']}"
    headers = [(key[len("HTTP_"):].replace("_", "-"), value) for key, value in environ.items() if key.startswith("HTTP_")]
    if environ.get("CONTENT_TYPE"):
        headers.append(("content-type", environ["CONTENT_TYPE"]))
    return describe(environ["REQUEST_METHOD"], path, headers, body)


def django_login(pk, data):
    """Returns the command that creates a real login in the deployment, which may have another secret key."""
    project = SETTINGS["project"]
    python = sys.executable
    if python == shutil.which(os.path.basename(python)):
        python = os.path.basename(python)
    elif python.startswith(f"{project}/"):
        python = os.path.relpath(python, project)
    # That script knows the name of the settings module.
    scripts = sorted(glob.glob(f"{glob.escape(project)}/manage.py") or glob.glob(f"{glob.escape(project)}/*/manage.py"))
    django = [os.path.relpath(scripts[0], project)] if scripts else ["-m", "django"]
    with open_file(os.path.join(os.path.dirname(__file__), "login.py"), encoding="utf-8") as file:
        script = f"pk, data = {str(pk)!r}, {json.loads(json.dumps(data, default=str))!r}\n{file.read()}"
    return [python, *django, "shell", "--command", script]


def observe_django(on_request):
    from django.conf import settings
    from django.test.client import ClientHandler, FakePayload

    # The sessions that were last opened, by their keys. Loading one here would add to the test's queries.
    sessions = {}

    def remember(session, *_):
        if session.session_key and getattr(session, "_session_cache", None):
            sessions[session.session_key] = dict(session._session_cache)

    def with_new_login(request):
        cookies = SimpleCookie(request["headers"].get("cookie", ""))
        key = cookies.pop(settings.SESSION_COOKIE_NAME, None)
        data = dict(sessions.get(key and key.value, {}))
        pk = data.get("_auth_user_id")
        data = {name: value for name, value in data.items() if not name.startswith("_auth_user_")}
        headers = {**request["headers"], "cookie": "; ".join(f"{name}={cookie.coded_value}" for name, cookie in cookies.items())}
        return pk and {**request, "headers": headers, "login": django_login(pk, data)}

    def before(handler, environ):
        request = from_wsgi(environ, FakePayload)
        if request and not handler.enforce_csrf_checks:
            # A real server checks for CSRF. Any token passes if the cookie has it too, and the last cookie counts.
            token = "0" * 32
            headers = request["headers"]
            headers["cookie"] = f"{headers.get('cookie', '')}; {settings.CSRF_COOKIE_NAME}={token}".lstrip("; ")
            headers[settings.CSRF_HEADER_NAME[len("HTTP_"):].replace("_", "-").lower()] = token
        # Django REST framework's `force_authenticate` sends no credentials at all.
        user = getattr(handler, "_force_user", None)
        if request and getattr(user, "pk", None) is not None:
            request["login"] = django_login(user.pk, {})
        on_request(request, request and "login" not in request and with_new_login(request))

    observe(ClientHandler, "__call__", before)
    engine = importlib.import_module(settings.SESSION_ENGINE) if "django.contrib.sessions" in settings.INSTALLED_APPS else None
    if engine:
        observe(engine.SessionStore, "save", after=remember)


def observe_werkzeug(on_request):
    from werkzeug import test

    # This function sees the request after the client has added its cookies.
    observe(test, "run_wsgi_app", lambda _, environ, *__, **___: on_request(from_wsgi(environ, io.BytesIO)))


def observe_starlette(on_request):
    from starlette.testclient import TestClient

    def before(_, request, **__):
        if request.method in SAFE_METHODS:
            return on_request(None)
        return on_request(describe(request.method, request.url.raw_path.decode(), request.headers.items(), request.read()))

    observe(TestClient, "send", before)
