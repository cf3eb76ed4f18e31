from confluent_kafka import Consumer, Producer

servers = {"bootstrap.servers": "localhost:9092"}
producer = Producer({**servers, "allow.auto.create.topics": False})
consumer = Consumer({**servers, "group.id": "billing", "enable.auto.commit": False})
consumer.subscribe(["payments"])
while True:
    record = consumer.poll(1)
    if record is not None and not record.error():
        producer.produce("receipts", record.value())
        producer.flush()
        consumer.commit(record, asynchronous=False)
