"""Sends each job's ID to a toy protocol server, then deletes the queue message."""

import json
import os
import socket
import urllib.request

QUEUE = os.environ["QUEUE"]
STORE = (os.environ["STORE_HOST"], int(os.environ["STORE_PORT"]))


def queue(action, **fields):
    request = urllib.request.Request(
        QUEUE,
        json.dumps({"QueueUrl": QUEUE, **fields}).encode(),
        {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"},
    )
    with urllib.request.urlopen(request) as reply:
        return json.loads(reply.read() or "{}")


with socket.create_connection(STORE) as connection, connection.makefile() as replies:
    while True:
        for message in queue("ReceiveMessage", WaitTimeSeconds=1).get("Messages", []):
            connection.sendall(f"STORE {json.loads(message['Body'])['id']}\n".encode())
            # Deliberate bug: the job counts as done even if the reply is an error.
            replies.readline()
            queue("DeleteMessage", ReceiptHandle=message["ReceiptHandle"])
