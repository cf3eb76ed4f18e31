import json, os

import psycopg
from confluent_kafka import Consumer

ATTEMPT_LIMIT = 3

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA"], "group.id": "billing", "enable.auto.commit": False})
consumer.subscribe(["payments"])

while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    payment = json.loads(record.value())
    [attempts] = database.execute("select count(*) from attempts where id = %(id)s", payment).fetchone()
    if attempts < ATTEMPT_LIMIT:
        # The attempt is counted first, because a crash leaves no chance to count it later.
        database.execute("insert into attempts values (%(id)s)", payment)
        database.execute("insert into payments values (%(id)s) on conflict do nothing", payment)
    else:
        database.execute("insert into quarantine values (%(id)s) on conflict do nothing", payment)
    consumer.commit(record, asynchronous=False)
