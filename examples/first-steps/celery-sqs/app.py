"""Celery on SQS: an API that enqueues jobs, and a task that calls a payment service."""
import json, os, urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

from celery import Celery

ACKNOWLEDGEMENT = os.environ.get("ACKNOWLEDGEMENT")
app = Celery("app", broker=os.environ["QUEUE"].replace("http://", "sqs://"))
app.conf.update(
    task_acks_late=ACKNOWLEDGEMENT != "early",
    task_reject_on_worker_lost=ACKNOWLEDGEMENT == "rejecting",
    worker_enable_remote_control=False,
    broker_transport_options={"is_secure": False, "wait_time_seconds": 1, "polling_interval": 0.1},
)


@app.task(autoretry_for=[OSError], default_retry_delay=0)
def charge(job):
    urllib.request.urlopen(os.environ["SERVICE_URL"] + "/charges", json.dumps({"job": job}).encode())


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        job = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["job"]
        charge.apply_async([job], task_id=job, countdown=int(os.environ["COUNTDOWN"]))
        body = json.dumps({"job": job}).encode()
        self.send_response(201)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Api).serve_forever()
