"""Rejects a notification at its first error. RabbitMQ then moves it to the queue `failed`."""

import json
import os

import pika
from kit.workers import partner

channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
channel.queue_declare("failed", durable=True)
channel.queue_declare("jobs", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed"})
for method, _, body in channel.consume("jobs"):
    try:
        partner("/mails", json.loads(body))
    except OSError:
        channel.basic_reject(method.delivery_tag, requeue=False)
    else:
        channel.basic_ack(method.delivery_tag)
