"""Reports the requests of a test client, in the form in which a real client would send them."""
import io
from urllib.parse import quote

from .hooks import observe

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


def observe_django(on_request):
    from django.conf import settings
    from django.test.client import ClientHandler, FakePayload

    def before(handler, environ):
        request = from_wsgi(environ, FakePayload)
        if request and not handler.enforce_csrf_checks:
            # A real server checks for CSRF. Any token passes if the cookie has it too, and the last cookie counts.
            token = "0" * 32
            headers = request["headers"]
            headers["cookie"] = f"{headers.get('cookie', '')}; {settings.CSRF_COOKIE_NAME}={token}".lstrip("; ")
            headers[settings.CSRF_HEADER_NAME[len("HTTP_"):].replace("_", "-").lower()] = token
        on_request(request)

    observe(ClientHandler, "__call__", before)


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
