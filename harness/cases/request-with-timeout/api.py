import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import Request, urlopen

TIMEOUT = int(os.environ["TIMEOUT"]) or None


class Orders(BaseHTTPRequestHandler):
    def do_POST(self):
        try:
            urlopen(Request(f"http://crm.example.com{self.path}", b"paid", method="PUT"), timeout=TIMEOUT)
            self.send_response(204)
        except OSError:
            self.send_response(503)
        self.end_headers()


ThreadingHTTPServer(("127.0.0.1", 8000), Orders).serve_forever()
