"""An HTTP client and a JSON server."""
import json, os, urllib.request

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def http(method, url, value=None, headers=(), timeout=5):
    """Sends bytes or a JSON value, and returns the body of the reply. An error status raises `HTTPError`."""
    data = value if value is None or isinstance(value, bytes) else json.dumps(value).encode()
    with OPENER.open(urllib.request.Request(url, data, dict(headers), method=method), timeout=timeout) as response:
        return response.read()


def charge(job):
    http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": str(job)})


def serve_json(address, handle):
    """Serves GET and POST. `handle(request, body)` returns the status and the JSON value to send."""
    from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            status, value = handle(self, self.rfile.read(int(self.headers.get("Content-Length") or 0)))
            text = json.dumps(value).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    ThreadingHTTPServer(address, Handler).serve_forever()
