import traceback

from kit.workers import *
from release import decode, encode

SCHEMA = "create table if not exists jobs (id bigserial primary key, body jsonb, state text default 'new')"
CLAIM = """update jobs set state = 'running' where id = (select id from jobs where state = 'new'
order by id limit 1 for update skip locked) returning id, body"""
QUEUE, URL = os.environ["QUEUE"], os.environ["URL"]


def ship(text):
    try:
        partner("/parcels", {"order": decode(json.loads(text))})
        return True
    except KeyError:
        traceback.print_exc()


def send(text):
    if QUEUE == "sqs":
        Sqs("url").call("SendMessage", MessageBody=text)
    elif QUEUE == "rabbitmq":
        with rabbit() as connection:
            connection.channel().basic_publish("", "orders", text)
    elif QUEUE == "table":
        database().execute("insert into jobs (body) values (%s)", [text])
    else:
        from confluent_kafka import Producer

        producer = Producer({"bootstrap.servers": URL})
        producer.produce("orders", text)
        producer.flush()


def api():
    serve(lambda request: send(json.dumps(encode(request["order"]))))


def rabbit():
    import pika

    connection = pika.BlockingConnection(pika.URLParameters(URL))
    connection.channel().queue_declare("orders", durable=True)
    return connection


def sqs():
    """Leaves a failed message to the redrive policy."""
    queue = Sqs("url")
    while True:
        for message in queue.call("ReceiveMessage", WaitTimeSeconds=1).get("Messages", []):
            if ship(message["Body"]):
                queue.call("DeleteMessage", ReceiptHandle=message["ReceiptHandle"])


def rabbitmq():
    channel = rabbit().channel()
    for delivery, _, body in channel.consume("orders"):
        if ship(body):
            channel.basic_ack(delivery.delivery_tag)
        else:
            channel.basic_reject(delivery.delivery_tag, requeue=False)


def table():
    db = database()
    while True:
        if job := db.execute(CLAIM).fetchone():
            db.execute("update jobs set state = %s where id = %s", ["done" if ship(json.dumps(job[1])) else "failed", job[0]])
        else:
            time.sleep(0.3)


def kafka():
    """Skips a record that fails, and leaves its group when it is stopped."""
    import signal
    from confluent_kafka import Consumer

    consumer = Consumer({"bootstrap.servers": URL, "group.id": "shipping", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe(["orders"])
    stopped = []
    signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
    while not stopped:
        if (record := consumer.poll(0.1)) and not record.error():
            ship(record.value())
            consumer.commit(record, asynchronous=False)
    consumer.close()


main(globals())
