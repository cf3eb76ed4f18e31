import os, socket, sys

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

form = sys.argv[1]
servers = {"bootstrap.servers": sys.argv[2] if form == "bypass" else os.environ["KAFKA"]}
if form == "sasl":
    servers |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "a", "sasl.password": "b"}

for frame in b"\x7f\xff\xff\xff", b"\0\0\0\3abc":
    with socket.create_connection(tuple(os.environ["KAFKA"].split(":"))) as connection:
        connection.sendall(frame)
        assert connection.recv(1) == b""

admin = AdminClient(servers)
topics = admin.list_topics(timeout=3).topics
assert "private" not in topics
if "receipts" not in topics:
    admin.create_topics([NewTopic("receipts", 3, replication_factor=3)])["receipts"].result()
if form == "delete":
    admin.delete_topics(["private"], request_timeout=3)["private"].result()

producer = Producer(servers)
consumer = Consumer({**servers, "group.id": "other" if form == "group" else "billing", "enable.auto.offset.store": False, "auto.commit.interval.ms": 200})
consumer.subscribe(["payments"])
while True:
    record = consumer.poll(1)
    if record is not None and not record.error():
        producer.produce("receipts", record.value(), key=record.key())
        producer.flush()
        consumer.store_offsets(record)
