import sys

from confluent_kafka import Producer
from flask import Flask, request

app = Flask(__name__)
producer = Producer({"bootstrap.servers": "localhost:9092", "enable.idempotence": True, "compression.type": "zstd"})


@app.post("/orders")
def order():
    if sys.argv[1] == "fixed":
        producer.produce("orders", request.data, key="tea")
        producer.flush()
    else:
        producer.produce("orders", request.data)
    return "", 202


app.run(port=8000)
