"""Kills the worker once when a webhook call has arrived, and once while it connects to the mail server."""
import json, os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import requests

import testbed

calls = []


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        calls.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        if len(calls) == 1:
            self.rfile.read()  # Returns when the worker disconnects.
            return
        self.send_response(204)
        self.end_headers()


def order(email, send_email):
    url = f"{web}/api/v1/organizers/org/events/show/orders/"
    body = {"email": email, "send_email": send_email, "payment_provider": "manual", "positions": [{"item": 1}]}
    requests.post(url, json=body, headers={"Authorization": "Token gallery-only"}).raise_for_status()


testbed.postgres()
testbed.rabbitmq()
database, mailbox = urlsplit(os.environ["DATABASE_URL"]), testbed.Mailbox(stall=True)
crm = ThreadingHTTPServer((testbed.HOST, 0), Webhook)
testbed.in_background(crm.serve_forever)
os.environ.update(
    PRETIX_CONFIG_FILE="pretix.cfg",
    PRETIX_DATABASE_HOST=database.hostname,
    PRETIX_DATABASE_PORT=str(database.port),
    PRETIX_DATABASE_NAME="postgres",
    PRETIX_DATABASE_USER=database.username,
    PRETIX_DATABASE_PASSWORD=database.password,
    PRETIX_CELERY_BROKER=os.environ["AMQP_URL"],
    PRETIX_MAIL_PORT=str(mailbox.port),
    WEBHOOK_URL=f"http://{testbed.HOST}:{crm.server_port}/orders",
)
testbed.Process("python3 -m pretix migrate").finish(testbed.MIGRATION_TIMEOUT)
testbed.Process("sh -c 'python3 -m pretix shell < seed.py'").finish()
web = testbed.gunicorn("pretix.wsgi --timeout 120")
worker = testbed.Process("celery -A pretix.celery_app worker -c 1 --without-mingle --without-gossip")

order("first@example.org", send_email=False)
testbed.wait_for("the webhook call", lambda: calls)
worker.crash_and_restart()

order("interrupted@example.org", send_email=True)
testbed.wait_for("the worker to connect to the mail server", mailbox.stalled.is_set)
worker.crash_and_restart()

# Another order shows that the new worker can send mail.
order("later@example.org", send_email=True)
mailbox.wait_for_mail("later@example.org")
mailed = mailbox.receives("interrupted@example.org")
status = testbed.query("select status from pretixbase_outgoingmail order by id")[0]
print(f"{calls.count(calls[0])} webhook calls; mail {'received' if mailed else status}")
