"""What a client expects of a broker. A failed assertion ends the worker, which fails the scenario."""
import datetime, decimal, time
import pika

QUEUE = "second"


def raises(error, action, *arguments, **named):
    try:
        action(*arguments, **named)
    except error:
        return
    raise AssertionError(f"no {error}")


def check(connect, job):
    def publish(exchange="", key=QUEUE, body=b"", on=None, mandatory=False, **headers):
        properties = pika.BasicProperties(headers={"job": job, **headers}, priority=1, timestamp=7, app_id="a")
        (on or channel).basic_publish(exchange, key, body, properties, mandatory)

    def get(on=None, auto_ack=True):
        return (on or channel).basic_get(QUEUE, auto_ack)

    def comes_back(on=None, auto_ack=True):
        """A broker answers a recover or a close before the queue has the message again."""
        deadline = time.monotonic() + 20
        while (delivery := get(on, auto_ack)[0]) is None:
            assert time.monotonic() < deadline, "it does not come back"
            time.sleep(0.02)
        assert delivery.redelivered

    connection = connect()
    channel = connection.channel()
    channel.confirm_delivery()
    channel.queue_declare(QUEUE, durable=True)

    # Routing: 9 messages arrive, and the harness has to foresee just these.
    channel.exchange_declare("words", "topic")
    channel.exchange_declare("front", "direct")
    channel.exchange_declare("picky", "direct", arguments={"alternate-exchange": "amq.fanout"})
    channel.exchange_bind("words", "front", "a.b")
    channel.queue_bind("", "words", "a.*.#")
    channel.queue_bind(QUEUE, "amq.fanout")
    channel.queue_bind(QUEUE, "amq.direct", "k")
    channel.queue_bind(QUEUE, "amq.headers", arguments={"x-match": "all", "a": 1, "b": "x"})
    for arrives, exchange, key, headers in [
        (True, "", QUEUE, {}), (False, "", "none", {}), (True, "", "none", {"BCC": [QUEUE]}),
        (True, "words", "a.b", {}), (True, "words", "a.b.c.d", {}), (False, "words", "a", {}),
        (True, "front", "a.b", {}), (False, "front", "a.c", {}), (True, "picky", "any", {}),
        (True, "amq.fanout", "", {}), (True, "amq.direct", "k", {}), (False, "amq.direct", "l", {}),
        (True, "amq.headers", "", {"a": 1, "b": "x"}), (False, "amq.headers", "", {"a": 1}),
    ]:
        publish(exchange, key, **headers)
        assert bool(get()[0]) == arrives, (exchange, key)
    channel.queue_unbind(QUEUE, "amq.direct", "k")
    channel.exchange_unbind("words", "front", "a.b")
    channel.exchange_delete("picky")
    publish("amq.direct", "k")
    raises(pika.exceptions.UnroutableError, publish, "front", "a.b", mandatory=True)

    # 1 message of several frames, with headers of every type.
    body = bytes(range(256)) * 1200
    headers = {"n": -2**40, "t": True, "v": None, "d": decimal.Decimal("1.5"), "b": b"\xff",
               "at": datetime.datetime(2020, 1, 1, tzinfo=datetime.timezone.utc), "f": {"a": [1, {"b": "c"}]}}
    publish(body=body, **headers)
    _, properties, got = get()
    assert got == body and properties.headers["f"] == headers["f"] and properties.headers["n"] == -2**40

    # 1 message that comes back 3 times: recovered, with a closed channel, and after an error.
    publish()
    get(auto_ack=False)
    channel.basic_recover(requeue=True)
    other = connection.channel()
    comes_back(other, auto_ack=False)
    other.close()
    other = connect().channel()
    comes_back(other, auto_ack=False)
    other.basic_ack(99)
    raises((pika.exceptions.ChannelClosedByBroker, pika.exceptions.ChannelWrongStateError), other.basic_qos)
    comes_back()
    raises(pika.exceptions.ChannelClosedByBroker, connect().channel().queue_declare, "none", passive=True)

    # 3 messages of a transaction, pushed two at a time and acknowledged together.
    other = connection.channel()
    other.tx_select()
    publish(body=b"never", on=other)
    other.tx_rollback()
    for body in b"1", b"2", b"3":
        publish(body=body, on=other)
    assert get()[0] is None
    other.tx_commit()
    channel.basic_qos(prefetch_count=2)
    pushed = channel.consume(QUEUE)
    first, second = next(pushed), next(pushed)
    assert other.queue_declare(QUEUE, passive=True).method.message_count == 1
    channel.basic_ack(second[0].delivery_tag, multiple=True)
    third = next(pushed)
    assert first[2] + second[2] + third[2] == b"123"
    channel.basic_reject(third[0].delivery_tag, requeue=False)
    channel.cancel()

    # A queue for replies is none of the harness's business.
    replies = channel.queue_declare("", exclusive=True).method.queue
    publish(key=replies, body=b"reply")
    assert next(channel.consume(replies, auto_ack=True))[2] == b"reply"
    channel.cancel()
    channel.queue_purge(replies)
    channel.queue_delete(replies)
    connection.close()
