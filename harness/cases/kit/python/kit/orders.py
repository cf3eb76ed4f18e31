"""A small SQS client. It avoids boto3, which takes longer to import than its workers take to run."""
import json

import psycopg  # Imported at startup, and not during the first job.

import kit
from kit import web


def database():
    return kit.database(connect_timeout=5)


class Queue:
    def __init__(self, url):
        self.url = url
        self.endpoint = "/".join(url.split("/")[:3])

    def receive(self):
        """Yields (receipt, content) for each message, forever."""
        while True:
            response = self.call("ReceiveMessage", WaitTimeSeconds=1)
            for message in response.get("Messages", []):
                yield message["ReceiptHandle"], json.loads(message["Body"])

    def delete(self, receipt):
        self.call("DeleteMessage", ReceiptHandle=receipt)

    def send(self, content):
        self.call("SendMessage", MessageBody=json.dumps(content))

    def call(self, action, **values):
        headers = {
            "Content-Type": "application/x-amz-json-1.0",
            "X-Amz-Target": f"AmazonSQS.{action}",
        }
        response = post(self.endpoint, {"QueueUrl": self.url, **values}, headers)
        return json.loads(response or b"{}")


def post(url, content, headers=()):
    return web.http("POST", url, content, headers, timeout=10)
