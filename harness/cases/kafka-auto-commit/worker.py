import json, os, sys

import psycopg
from confluent_kafka import Consumer

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
consumer = Consumer({
    "bootstrap.servers": os.environ["KAFKA"],
    "group.id": "billing",
    "auto.offset.reset": "earliest",
    **dict(setting.split("=") for setting in sys.argv[1:]),
})
consumer.subscribe(["payments"])

while True:
    record = consumer.poll(0.1)
    if record is None or record.error():
        continue
    payment = json.loads(record.value())
    database.execute("insert into payments values (%(id)s, %(amount)s) on conflict do nothing", payment)
    if "enable.auto.offset.store=false" in sys.argv:
        consumer.store_offsets(record)
