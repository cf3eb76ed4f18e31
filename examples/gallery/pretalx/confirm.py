"""Kills the worker while it connects to the mail server to send an invitation."""
import os

import requests

import testbed


def invite(email):
    url = f"{web}/api/organisers/org/teams/1/invite/"
    requests.post(url, json={"email": email}, headers={"Authorization": "Token gallery-only"}).raise_for_status()


testbed.postgres()
testbed.redis()
mailbox = testbed.Mailbox(stall=True)
os.environ.update(
    PYTHONPATH=".",
    DJANGO_SETTINGS_MODULE="settings",
    PRETALX_CELERY_BROKER=os.environ["REDIS_URL"],
    PRETALX_MAIL_PORT=str(mailbox.port),
)
testbed.Process("sh -c 'django-admin migrate && python3 seed.py'").finish(testbed.MIGRATION_TIMEOUT)
web = testbed.gunicorn("pretalx.wsgi")
worker = testbed.Process("celery -A pretalx.celery_app worker -c 1 --without-mingle --without-gossip")

invite("interrupted@conference.test")
testbed.wait_for("the worker to connect to the mail server", mailbox.stalled.is_set)
worker.crash_and_restart()

# Another invitation shows that the new worker can send mail.
invite("later@conference.test")
mailbox.wait_for_mail("later@conference.test")
mailed = mailbox.receives("interrupted@conference.test")
sent = testbed.query("select sent from mail_queuedmail order by id")[0]
print(f"marked as {'sent' if sent else 'unsent'}; {'mailed' if mailed else 'not mailed'}")
