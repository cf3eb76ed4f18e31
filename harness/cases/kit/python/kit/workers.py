"""Jobs from SQS, Redis and RabbitMQ behind one interface.

An error that a program does not catch ends the process, and the harness restarts it.
"""
import gc

gc.disable()  # Speeds up the imports, which take most of the time of these short-lived processes.

import http.client
import json
import os
import sys
import time
from types import SimpleNamespace as Job
from urllib.parse import urlsplit

from kit import database

ACCOUNTS = "create table accounts (name text primary key, balance int not null); insert into accounts values ('shop', 0);"
CREDIT = "update accounts set balance = balance + 10 where name = 'shop'"


def cache():
    import redis
    from redis.backoff import NoBackoff
    from redis.retry import Retry

    return redis.Redis.from_url(os.environ["REDIS_URL"], decode_responses=True, protocol=2, retry=Retry(NoBackoff(), 0))


def request(method, url, content, headers=None):
    where = urlsplit(url)
    connection = http.client.HTTPConnection(where.netloc, timeout=20)
    connection.request(method, where.path or "/", json.dumps(content).encode(), headers or {})
    reply = connection.getresponse()
    status, body = reply.status, reply.read()
    connection.close()
    if status >= 500 or status in (408, 429):
        raise ConnectionError(status)
    return status, body


def partner(path, content, key=None, method="POST"):
    headers = {"Content-Type": "application/json", **({"Idempotency-Key": key} if key else {})}
    return request(method, os.environ["PARTNER"] + path, content, headers)[0]


class Source:
    """Yields jobs. Each job has an `id` and an `ack()` method."""

    def __iter__(self):
        while True:
            yield from self.take(1, 1)

    def batch(self, most):
        """Returns the jobs that arrive within half a second of the first one, if there is one."""
        jobs = self.take(most, 1)
        if jobs:
            time.sleep(0.5)
            while len(jobs) < most and (more := self.take(most - len(jobs), 0)):
                jobs += more
        return jobs


class Sqs(Source):
    """An SQS queue. Uses boto3 if `sdk` is set. Otherwise uses plain HTTP, which starts faster."""

    def __init__(self, name="orders", sdk=False):
        self.url, self.client = os.environ[name.upper()], None
        self.endpoint = "/".join(self.url.split("/")[:3])
        if sdk:
            import boto3

            self.client = boto3.client("sqs", endpoint_url=self.endpoint)

    def call(self, action, **values):
        if self.client:
            method = "".join("_" + c.lower() if c.isupper() else c for c in action)[1:]
            return getattr(self.client, method)(QueueUrl=self.url, **values)
        headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "AmazonSQS." + action}
        status, body = request("POST", self.endpoint, {"QueueUrl": self.url, **values}, headers)
        if status >= 400:
            raise ConnectionError(body)
        return json.loads(body or b"{}")

    def take(self, most, wait):
        got = self.call("ReceiveMessage", MaxNumberOfMessages=most, WaitTimeSeconds=wait, AttributeNames=["All"])
        return [self.job(message) for message in got.get("Messages", [])]

    def job(self, message):
        receipt = message["ReceiptHandle"]
        return Job(
            id=json.loads(message["Body"])["id"],
            body=json.loads(message["Body"]),
            again=message["Attributes"]["ApproximateReceiveCount"] != "1",
            receipt=receipt,
            ack=lambda: self.call("DeleteMessage", ReceiptHandle=receipt),
            later=lambda: self.call("ChangeMessageVisibility", ReceiptHandle=receipt, VisibilityTimeout=1),
        )

    def ack_all(self, jobs):
        self.call("DeleteMessageBatch", Entries=[{"Id": str(n), "ReceiptHandle": job.receipt} for n, job in enumerate(jobs)])

    def send(self, order):
        self.call("SendMessage", MessageBody=json.dumps({"id": order}))


class List(Source):
    """A Redis list with one consumer, which requeues its unfinished jobs at startup."""

    def __init__(self):
        self.redis = cache()
        while self.redis.lmove("orders:doing", "orders", "RIGHT", "LEFT"):
            pass

    def take(self, most, wait):
        if wait:
            text = self.redis.blmove("orders", "orders:doing", wait, "LEFT", "RIGHT")
        else:
            text = self.redis.lmove("orders", "orders:doing", "LEFT", "RIGHT")
        return [Job(id=json.loads(text)["id"], ack=lambda: self.redis.lrem("orders:doing", 1, text))] if text else []


class Stream(Source):
    """A Redis stream with a consumer group. Claims entries that have been pending for five seconds."""

    def __init__(self):
        self.redis, self.me = cache(), f"worker-{os.getpid()}"
        try:
            self.redis.xgroup_create("orders", "workers", "0", mkstream=True)
        except Exception as error:
            if "BUSYGROUP" not in str(error):
                raise

    def take(self, most, wait):
        entries = self.redis.xautoclaim("orders", "workers", self.me, 5000, count=most)[1]
        if not entries:
            read = self.redis.xreadgroup("workers", self.me, {"orders": ">"}, count=most, block=400 if wait else None)
            entries = read[0][1] if read else []
        ack = lambda entry: lambda: self.redis.xack("orders", "workers", entry)
        return [Job(id=json.loads(fields["body"])["id"], ack=ack(entry)) for entry, fields in entries]


class Rabbit(Source):
    def __init__(self, name="orders", prefetch=1, setup=None):
        import pika

        self.connection = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
        self.channel, self.held = self.connection.channel(), []
        self.persistent = pika.BasicProperties(delivery_mode=2)
        self.channel.queue_declare(name, durable=True)
        if setup:
            setup(self.channel)
        self.channel.basic_qos(prefetch_count=prefetch)
        self.channel.basic_consume(name, self.delivered)

    def delivered(self, channel, method, _, body):
        ack = lambda multiple=False: channel.basic_ack(method.delivery_tag, multiple=multiple)
        self.held.append(Job(id=json.loads(body)["id"], again=method.redelivered, ack=ack))

    def take(self, most, wait):
        if not self.held:
            self.connection.process_data_events(wait or 0.05)
        jobs, self.held = self.held[:most], self.held[most:]
        return jobs


def serve(accept):
    """Serves POST requests. `accept` takes the request's JSON body and returns a job ID."""
    from http.server import BaseHTTPRequestHandler, HTTPServer

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            content = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            body = json.dumps({"id": accept(content)}).encode()
            self.send_response(201)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()


def main(program):
    """Runs the function that the first argument names. `migrate` runs the program's `SCHEMA`."""
    if sys.argv[1] == "migrate":
        database().execute(program["SCHEMA"])
    else:
        program[sys.argv[1]]()
