import json, os, sys

import psycopg
from confluent_kafka import Consumer

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA"], "group.id": "billing", "enable.auto.commit": False})
consumer.subscribe(["payments"])

while True:
    record = consumer.poll(0.1)
    if record is None or record.error():
        continue
    if sys.argv[1] == "early":
        consumer.commit(record, asynchronous=False)
    database.execute("insert into payments values (%(id)s, %(amount)s) on conflict do nothing", json.loads(record.value()))
    consumer.commit(record, asynchronous=False)
