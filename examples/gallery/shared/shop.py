"""The application code that the library entries share: an API that enqueues an order, and its work."""
import json, os, urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer


def charge(order):
    """Calls the payment service. The idempotency key makes it safe to run a job again."""
    body, headers = json.dumps({"order": order}).encode(), {"Idempotency-Key": order}
    urllib.request.urlopen(urllib.request.Request(os.environ["SERVICE_URL"] + "/charges", body, headers)).close()


def serve(enqueue):
    """Serves `POST /orders`. If `enqueue` raises, the client gets no response."""

    class Api(BaseHTTPRequestHandler):
        def do_POST(self):
            enqueue(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["order"])
            self.send_response(204)
            self.end_headers()

    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Api).serve_forever()
