"""Dramatiq on Redis: an API that enqueues jobs, and a task that calls a payment service."""
import json, os, urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

import dramatiq
from dramatiq.brokers.redis import RedisBroker

dramatiq.set_broker(RedisBroker(url=os.environ["REDIS_URL"]))


@dramatiq.actor(max_retries=1)
def charge(job):
    urllib.request.urlopen(os.environ["SERVICE_URL"] + "/charges", json.dumps({"job": job}).encode())


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        job = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["job"]
        charge.send(job)
        body = json.dumps({"job": job}).encode()
        self.send_response(201)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Api).serve_forever()
