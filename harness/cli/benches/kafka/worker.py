"""Stores each payment, and then acknowledges it. The first argument is `kafka` or `sqs`."""
import json, sys

import psycopg

protocol, broker, database_url = sys.argv[1:]
database = psycopg.connect(database_url, autocommit=True)


def store(body):
    database.execute("insert into payments values (%(id)s) on conflict do nothing", json.loads(body))


if protocol == "kafka":
    from confluent_kafka import Consumer

    consumer = Consumer({"bootstrap.servers": broker, "group.id": "billing", "enable.auto.commit": False})
    consumer.subscribe(["payments"])
    while True:
        record = consumer.poll(1)
        if record is not None and not record.error():
            store(record.value())
            consumer.commit(record, asynchronous=False)
else:
    import boto3

    sqs = boto3.client("sqs", endpoint_url=broker.rsplit("/", 2)[0])
    while True:
        for message in sqs.receive_message(QueueUrl=broker, WaitTimeSeconds=20).get("Messages", []):
            store(message["Body"])
            sqs.delete_message(QueueUrl=broker, ReceiptHandle=message["ReceiptHandle"])
