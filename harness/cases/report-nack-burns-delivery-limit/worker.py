"""Consumes a quorum queue, which moves a message to `dead` after 20 redeliveries."""

import json
import os

import pika
from kit import BROKEN
from kit.workers import partner

QUORUM = {"x-queue-type": "quorum", "x-delivery-limit": 20, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}

connection = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
channel = connection.channel()
channel.queue_declare("dead", durable=True)
channel.queue_declare("events", durable=True, arguments=QUORUM)
channel.basic_qos(prefetch_count=1)
for delivery, properties, body in channel.consume("events"):
    event = json.loads(body)
    try:
        status = partner("/accounts", event, key=event["id"])
    except OSError:
        # Bug: without a delay, all deliveries are used up within a second.
        if not BROKEN:
            connection.sleep(min(2 ** (properties.headers or {}).get("x-delivery-count", 0), 60))
        channel.basic_nack(delivery.delivery_tag, requeue=True)
        continue
    if status < 400:
        channel.basic_ack(delivery.delivery_tag)
    else:
        channel.basic_reject(delivery.delivery_tag, requeue=False)
