"""Kills the worker while it processes a host's report. The same host then reports again."""
import os

import redis
import requests

import testbed


def upload(host):
    form = {"host": host, "os": "Debian 12.5", "arch": "x86_64", "kernel": "6.1.1", "protocol": "1"}
    requests.post(f"{web}/reports/upload/", form).raise_for_status()


def unprocessed():
    return testbed.query("select host from reports_report where not processed")


relay, cache = testbed.Relay(testbed.postgres()), redis.Redis(testbed.HOST, testbed.redis().port)
os.environ.update(PYTHONPATH=".", DJANGO_SETTINGS_MODULE="settings")
testbed.Process("sh -c 'django-admin migrate && django-admin shell < seed.py'").finish(testbed.MIGRATION_TIMEOUT)
web = testbed.gunicorn("patchman.wsgi")
worker = testbed.Process("celery -A patchman worker --beat -c 1 --without-mingle --without-gossip")

relay.intercept(b'UPDATE "hosts_host"', disconnect=False)
upload("web.example.org")
relay.wait_until_intercepted()
worker.crash_and_restart()
upload("web.example.org")

# Another host's report shows that the new worker is running.
upload("other.example.org")
testbed.wait_for("the other host's report", lambda: "other.example.org" not in unprocessed())
testbed.happens(lambda: not unprocessed(), within=15)
hours = cache.ttl(":1:process_report_host_lock_web.example.org") / 3600
print(f"{len(unprocessed())} unprocessed reports; locked for {hours:.0f} hours")
