"""Posts a letter for each job. Only the fixed form subscribes again after the broker has canceled it."""

import os
import urllib.request

import pika
from kit import BROKEN


def handle(channel, delivery, _properties, body):
    urllib.request.urlopen("http://post.example.com/letters", body, timeout=10)
    channel.basic_ack(delivery.delivery_tag)


connection = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
channel = connection.channel()
while True:
    channel.basic_consume("jobs", handle)
    # This returns when the last consumer is gone.
    channel.start_consuming()
    while BROKEN:
        connection.sleep(5)
