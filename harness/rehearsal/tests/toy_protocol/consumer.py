"""Splits each order into two parcels and ships them. One call acknowledges a whole batch."""

import json
import socket
import sys
import time
import urllib.request

when_to_acknowledge, port, carrier = sys.argv[1:]
server = socket.create_connection(("127.0.0.1", int(port))).makefile("rw")


def call(*words):
    print(*words, file=server, flush=True)
    status, *messages = server.readline().split()
    assert status == "OK"
    return dict(message.split("=") for message in messages)


def work(body):
    if body.startswith("{"):
        order = json.loads(body)["id"]
        call("PUT", f"{order}/small", f"{order}/large")
    else:
        urllib.request.urlopen(urllib.request.Request(f"{carrier}/parcels", body.encode(), {"Idempotency-Key": body}))


while True:
    batch = call("TAKE")
    if not batch:
        time.sleep(1)
        continue
    if when_to_acknowledge == "early":
        call("ACK", *batch)
    for body in batch.values():
        work(body)
    if when_to_acknowledge == "late":
        call("ACK", *batch)
