"""An at-least-once SQS worker for the entries that test a Django package.

The worker deletes a message after its job has finished. It exits on any error, so SQS delivers the
message again.
"""
import json, os, sys, urllib.request
from urllib.parse import urlparse

import django
from django.conf import settings


def configure(**options):
    url = urlparse(os.environ["DATABASE_URL"])
    database = {"NAME": url.path[1:], "USER": url.username, "PASSWORD": url.password, "HOST": url.hostname, "PORT": url.port}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}}, **options)
    django.setup()


def create_tables(*models):
    with django.db.connection.schema_editor() as editor:
        for model in models:
            editor.create_model(model)


def sqs(action, **parameters):
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
    body = json.dumps({"QueueUrl": os.environ["QUEUE_URL"], **parameters}).encode()
    with urllib.request.urlopen(urllib.request.Request(os.environ["SQS_URL"], body, headers)) as response:
        return json.loads(response.read() or "{}")


def main(prepare, job):
    """Runs the command `prepare`, `worker` or `job NAME=VALUE...`. `confirm.py` uses the last one."""
    if sys.argv[1] == "prepare":
        prepare()
    elif sys.argv[1] == "job":
        job(**dict(argument.split("=") for argument in sys.argv[2:]))
    else:
        while True:
            for message in sqs("ReceiveMessage", WaitTimeSeconds=1).get("Messages", []):
                job(**json.loads(message["Body"]))
                sqs("DeleteMessage", ReceiptHandle=message["ReceiptHandle"])
