"""Helpers shared by the how-to programs."""
import json, os, time, urllib.error, urllib.request, uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def database(*tables):
    """Connects to the database and creates the given tables."""
    import psycopg

    while True:
        try:
            connection = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
            for table in tables:
                connection.execute(f"create table if not exists {table}")
            return connection
        except psycopg.errors.UniqueViolation:
            time.sleep(0.05)  # Another process is creating the same table.


def queue(url):
    """Returns an SQS client for the queue at `url`."""
    import boto3
    from botocore.config import Config

    endpoint = url.rsplit("/", 2)[0]
    return boto3.client("sqs", endpoint_url=endpoint, config=Config(retries={"total_max_attempts": 1}))


def receive(client, url):
    """Yields messages from the queue forever."""
    while True:
        response = client.receive_message(QueueUrl=url, WaitTimeSeconds=1, MaxNumberOfMessages=1)
        yield from response.get("Messages", [])


def delete(client, url, message):
    client.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def http(method, url, value=None):
    data = None if value is None else json.dumps(value).encode()
    with OPENER.open(urllib.request.Request(url, data=data, method=method), timeout=10) as response:
        return response.read()


def serve(address, handle):
    """Serves HTTP. `handle(method, path, body)` returns the status and the JSON value to send."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            status, value = handle(self.command, self.path, body)
            text = json.dumps(value).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    ThreadingHTTPServer(address, Handler).serve_forever()
