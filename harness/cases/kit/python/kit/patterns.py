"""Helpers for the programs of docs/guides/patterns.md."""
import json, os, time, urllib.error, uuid

import kit
from kit import web


def database(*tables):
    """Connects to the database and creates the given tables."""
    import psycopg

    while True:
        try:
            connection = kit.database()
            for table in tables:
                connection.execute(f"create table if not exists {table}")
            return connection
        except psycopg.errors.UniqueViolation:
            time.sleep(0.05)  # Another process is creating the same table.


def queue(url):
    """Returns an SQS client for the queue at `url`."""
    return kit.sqs_client(url.rsplit("/", 2)[0])


def receive(client, url):
    """Yields messages from the queue forever."""
    while True:
        response = client.receive_message(QueueUrl=url, WaitTimeSeconds=1, MaxNumberOfMessages=1)
        yield from response.get("Messages", [])


def delete(client, url, message):
    client.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def http(method, url, value=None):
    return web.http(method, url, value, timeout=10)


def serve(address, handle):
    """Serves HTTP. `handle(method, path, body)` returns the status and the JSON value to send."""
    web.serve_json(address, lambda request, body: handle(request.command, request.path, body))
