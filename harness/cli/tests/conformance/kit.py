"""Helpers for the checks: an SQS client, temporary queues and assertions."""

import http.client
import json
import threading
import time
import uuid
from urllib.parse import urlparse

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

CHECKS = []


def check(area, core=False, slow=False):
    """Registers a check. Its docstring states the expected behavior."""

    def register(function):
        CHECKS.append((area, core, slow, function))
        return function

    return register


class Failed(Exception):
    """The server's behavior differs from the AWS documentation."""


def expect(condition, message):
    if not condition:
        raise Failed(message)


def expect_equal(actual, expected, label):
    expect(actual == expected, f"{label}: expected {expected!r}, got {actual!r}")


class Kit:
    """An SQS client for one check. It tracks the queues that the check creates."""

    def __init__(self, endpoint):
        self.endpoint = endpoint
        self.sqs = boto3.client(
            "sqs",
            endpoint_url=endpoint,
            region_name="us-east-1",
            aws_access_key_id="test",
            aws_secret_access_key="test",
            config=Config(
                parameter_validation=False,
                retries={"total_max_attempts": 1},
                max_pool_connections=32,
                read_timeout=30,
            ),
        )
        self.created = []

    def name(self, prefix="c"):
        return f"{prefix}-{uuid.uuid4().hex[:12]}"

    def queue(self, name=None, **attributes):
        """Creates a queue and returns its URL."""
        url = self.sqs.create_queue(
            QueueName=name or self.name(),
            Attributes={key: str(value) for key, value in attributes.items()},
        )["QueueUrl"]
        self.created.append(url)
        return url

    def arn(self, url):
        return self.attributes(url, "QueueArn")["QueueArn"]

    def attributes(self, url, *names):
        reply = self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=list(names or ["All"]))
        return reply.get("Attributes", {})

    def counts(self, url):
        got = self.attributes(
            url,
            "ApproximateNumberOfMessages",
            "ApproximateNumberOfMessagesNotVisible",
            "ApproximateNumberOfMessagesDelayed",
        )
        return tuple(
            int(got[f"ApproximateNumberOfMessages{kind}"]) for kind in ("", "NotVisible", "Delayed")
        )

    def with_dead_letters(self, limit, **attributes):
        """Creates a queue and its dead-letter queue, and returns both URLs."""
        dead = self.queue(self.name("dead"))
        policy = {"deadLetterTargetArn": self.arn(dead), "maxReceiveCount": limit}
        return self.queue(RedrivePolicy=json.dumps(policy), **attributes), dead

    def send(self, url, body="body", **kwargs):
        return self.sqs.send_message(QueueUrl=url, MessageBody=body, **kwargs)

    def receive(self, url, **kwargs):
        kwargs.setdefault("MaxNumberOfMessages", 10)
        return self.sqs.receive_message(QueueUrl=url, **kwargs).get("Messages", [])

    def receive_one(self, url, **kwargs):
        got = self.receive(url, **kwargs)
        expect_equal(len(got), 1, "messages received")
        return got[0]

    def poll(self, url, seconds=5, **kwargs):
        """Polls until it receives messages or the timeout expires."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            got = self.receive(url, **kwargs)
            if got:
                return got
            time.sleep(0.05)
        return []

    def delete(self, url, message):
        return self.sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

    def expect_error(self, call, *codes):
        """Asserts that the call fails with a client error that has one of `codes`, if given."""
        try:
            reply = call()
        except ClientError as error:
            got = error.response["Error"]["Code"]
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            expect(400 <= status < 500, f"expected status 4xx, got {status} ({got})")
            short = got.rsplit(".", 1)[-1]
            expect(
                not codes or got in codes or short in codes,
                f"expected {' or '.join(codes)}, got {got}",
            )
            return error.response
        raise Failed(
            f"expected {' or '.join(codes) or 'an error'}, but the call succeeded: {trim(reply)}"
        )

    def raw(self, action, body, headers=None, path="/", method="POST"):
        """Sends an HTTP request without the SDK. Returns the status, headers and body."""
        parsed = urlparse(self.endpoint)
        connection = http.client.HTTPConnection(parsed.hostname, parsed.port, timeout=10)
        all_headers = {
            "Content-Type": "application/x-amz-json-1.0",
            # Some servers pick the service from the signature's scope.
            "Authorization": "AWS4-HMAC-SHA256 Credential=test/20250101/us-east-1/sqs/aws4_request, "
            "SignedHeaders=host, Signature=0",
        }
        if action:
            all_headers["X-Amz-Target"] = f"AmazonSQS.{action}"
        all_headers.update(headers or {})
        try:
            connection.request(method, path, body, all_headers)
            response = connection.getresponse()
            return (
                response.status,
                {k.lower(): v for k, v in response.getheaders()},
                response.read(),
            )
        finally:
            connection.close()

    def run_later(self, seconds, action):
        """Runs `action` on another thread after a delay."""
        timer = threading.Timer(seconds, action)
        timer.daemon = True
        timer.start()

    def clean(self):
        for url in self.created:
            try:
                self.sqs.delete_queue(QueueUrl=url)
            except ClientError:
                pass


def trim(reply):
    if isinstance(reply, dict):
        reply = {k: v for k, v in reply.items() if k != "ResponseMetadata"}
    return str(reply)[:120]


def timed(call):
    """Returns the result of the call and its duration in seconds."""
    start = time.monotonic()
    result = call()
    return result, time.monotonic() - start
