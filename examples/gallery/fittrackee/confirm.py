"""Kills the worker once before it commits an export, and once before it queues the mail about it."""
import os

import redis

import testbed

database, uploads = testbed.Relay(testbed.postgres()), testbed.temporary_directory()
server = testbed.redis()
broker, relay, mailbox = redis.Redis(testbed.HOST, server.port), testbed.Relay(server), testbed.Mailbox()
os.environ.update(
    PYTHONPATH=".",
    APP_SETTINGS="settings.Config",
    UI_URL="http://fittrackee.test",
    UPLOAD_FOLDER=str(uploads),
    EMAIL_URL=f"smtp://{testbed.HOST}:{mailbox.port}",
    dramatiq_prom_host=testbed.HOST,
    dramatiq_prom_port="0",
)
testbed.Process("ftcli db upgrade").finish(testbed.MIGRATION_TIMEOUT)
for user in "ada", "grace":
    testbed.Process(f"ftcli users create {user} --email {user}@example.org --password gallery-only").finish()
web = testbed.gunicorn("fittrackee:create_app()")
worker = testbed.Process("dramatiq fittrackee.tasks:broker --processes 1 --threads 1")

database.intercept(b"UPDATE user_tasks", disconnect=False)
relay.intercept(b"data_export_ready", disconnect=False)
testbed.Process(f"python3 request_export.py {web} ada@example.org").finish()
database.wait_until_intercepted()
worker.crash_and_restart()
relay.wait_until_intercepted()
worker.crash_and_restart()
testbed.wait_for("the export job to run again", lambda: not broker.exists("dramatiq:fittrackee_users_exports.msgs"))
[progress] = testbed.query("select progress from user_tasks")
archives = len(list(uploads.rglob("*.zip")))

# Another user's export shows that the new worker can send mail.
testbed.Process(f"python3 request_export.py {web} grace@example.org").finish()
mailbox.wait_for_mail("grace@example.org")
print(f"export at {progress}%; {archives} archives; {'mailed' if mailbox.receives('ada@example.org') else 'not mailed'}")
