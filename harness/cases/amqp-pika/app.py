"""A worker that stores one result per job. VARIANT selects how it handles a delivery."""
import json, os, time, urllib.error, urllib.request
import pika
import conformance

VARIANT = os.environ["VARIANT"]
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
RELAYED = pika.BasicProperties(headers={"relayed": True}, delivery_mode=2)


def work(body):
    url = f"{os.environ['SERVICE_URL']}/results/{json.loads(body)['job']}"
    try:
        OPENER.open(url)
    except urllib.error.HTTPError:
        OPENER.open(urllib.request.Request(url, b"done", method="PUT"))


def plain(channel, delivery, _, body):
    try:
        work(body)
    except urllib.error.HTTPError as error:
        return channel.basic_nack(delivery.delivery_tag, requeue=error.code >= 500 or error.code in (408, 429))
    channel.basic_ack(delivery.delivery_tag)


def automatic(_channel, _delivery, _, body):
    work(body)


def relay(channel, delivery, properties, body):
    if properties.headers:
        plain(channel, delivery, properties, body)
    else:
        try:
            channel.basic_publish("", "later" if VARIANT == "delaying" else "jobs", body, RELAYED)
            channel.basic_ack(delivery.delivery_tag)
        except pika.exceptions.NackError:
            channel.basic_reject(delivery.delivery_tag)
    if VARIANT == "transactional":
        channel.tx_commit()


def unlisted(channel, delivery, properties, body):
    channel.queue_declare("other", durable=True)
    channel.basic_publish("", "other", body)
    channel.basic_get("other", auto_ack=True)
    plain(channel, delivery, properties, body)


def conforming(channel, delivery, _, body):
    work(body)
    try:
        conformance.check(connect, json.loads(body)["job"])
    except pika.exceptions.AMQPError as error:
        raise AssertionError from error
    channel.basic_ack(delivery.delivery_tag)


def connect():
    parameters = pika.URLParameters(os.environ["AMQP_URL"])
    # The proxy maps this to the rehearsal's own virtual host.
    parameters.virtual_host = "/"
    return pika.BlockingConnection(parameters)


def serve(connection):
    channel = connection.channel()
    channel.basic_qos(prefetch_count=1)
    if VARIANT == "transactional":
        channel.tx_select()
    elif VARIANT != "unconfirmed":
        channel.confirm_delivery()
    if VARIANT == "delaying":
        arguments = {"x-message-ttl": 1000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"}
        channel.queue_declare("later", durable=True, arguments=arguments)
    channel.basic_consume("jobs", globals().get(VARIANT, relay), auto_ack=VARIANT == "automatic")
    channel.start_consuming()


while True:
    try:
        connection = connect()
        while True:
            try:
                serve(connection)
            except pika.exceptions.AMQPChannelError as error:
                print("reopening the channel after", repr(error), flush=True)
    except pika.exceptions.AMQPError as error:
        print("reconnecting after", repr(error), flush=True)
        time.sleep(0.2)
