"""Stores the id of each job at a server of the toy protocol, then deletes its message."""

import json
import os
import socket
import urllib.request

QUEUE = os.environ["QUEUE"]
STORE = (os.environ["STORE_HOST"], int(os.environ["STORE_PORT"]))


def queue(action, **members):
    request = urllib.request.Request(
        QUEUE,
        json.dumps({"QueueUrl": QUEUE, **members}).encode(),
        {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"},
    )
    with urllib.request.urlopen(request) as reply:
        return json.loads(reply.read() or "{}")


with socket.create_connection(STORE) as connection, connection.makefile() as answers:
    while True:
        for message in queue("ReceiveMessage", WaitTimeSeconds=1).get("Messages", []):
            connection.sendall(f"STORE {json.loads(message['Body'])['id']}\n".encode())
            # The defect: a job is taken for done whatever the answer is.
            answers.readline()
            queue("DeleteMessage", ReceiptHandle=message["ReceiptHandle"])
