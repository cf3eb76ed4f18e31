"""Checks broker behavior from the client side. A failed assertion crashes the worker and fails the scenario."""
import datetime, decimal, time
import pika

QUEUE = "second"


def assert_raises(error, action, *arguments, **keywords):
    try:
        action(*arguments, **keywords)
    except error:
        return
    raise AssertionError(f"expected {error}")


def check(connect, job):
    def publish(exchange="", key=QUEUE, body=b"", on=None, mandatory=False, **headers):
        properties = pika.BasicProperties(headers={"job": job, **headers}, priority=1, timestamp=7, app_id="a")
        (on or channel).basic_publish(exchange, key, body, properties, mandatory)

    def get(on=None, auto_ack=True):
        return (on or channel).basic_get(QUEUE, auto_ack)

    def expect_redelivery(on=None, auto_ack=True):
        """Polls for the redelivery, because the broker confirms a recover or close before it requeues."""
        deadline = time.monotonic() + 20
        while (delivery := get(on, auto_ack)[0]) is None:
            assert time.monotonic() < deadline, "the message was not redelivered"
            time.sleep(0.02)
        assert delivery.redelivered

    connection = connect()
    channel = connection.channel()
    channel.confirm_delivery()
    channel.queue_declare(QUEUE, durable=True)

    # Routing: the harness must predict exactly which 9 messages reach the queue.
    channel.exchange_declare("topics", "topic")
    channel.exchange_declare("front", "direct")
    channel.exchange_declare("strict", "direct", arguments={"alternate-exchange": "amq.fanout"})
    channel.exchange_bind("topics", "front", "a.b")
    channel.queue_bind("", "topics", "a.*.#")
    channel.queue_bind(QUEUE, "amq.fanout")
    channel.queue_bind(QUEUE, "amq.direct", "k")
    channel.queue_bind(QUEUE, "amq.headers", arguments={"x-match": "all", "a": 1, "b": "x"})
    for arrives, exchange, key, headers in [
        (True, "", QUEUE, {}), (False, "", "none", {}), (True, "", "none", {"BCC": [QUEUE]}),
        (True, "topics", "a.b", {}), (True, "topics", "a.b.c.d", {}), (False, "topics", "a", {}),
        (True, "front", "a.b", {}), (False, "front", "a.c", {}), (True, "strict", "any", {}),
        (True, "amq.fanout", "", {}), (True, "amq.direct", "k", {}), (False, "amq.direct", "l", {}),
        (True, "amq.headers", "", {"a": 1, "b": "x"}), (False, "amq.headers", "", {"a": 1}),
    ]:
        publish(exchange, key, **headers)
        assert bool(get()[0]) == arrives, (exchange, key)
    channel.queue_unbind(QUEUE, "amq.direct", "k")
    channel.exchange_unbind("topics", "front", "a.b")
    channel.exchange_delete("strict")
    publish("amq.direct", "k")
    assert_raises(pika.exceptions.UnroutableError, publish, "front", "a.b", mandatory=True)

    # One message that spans several frames, with headers of every type.
    body = bytes(range(256)) * 1200
    headers = {"n": -2**40, "t": True, "v": None, "d": decimal.Decimal("1.5"), "b": b"\xff",
               "at": datetime.datetime(2020, 1, 1, tzinfo=datetime.timezone.utc), "f": {"a": [1, {"b": "c"}]}}
    publish(body=body, **headers)
    _, properties, got = get()
    assert got == body and properties.headers["f"] == headers["f"] and properties.headers["n"] == -2**40

    # One message that is redelivered 3 times: after a recover, a channel close and a channel error.
    publish()
    get(auto_ack=False)
    channel.basic_recover(requeue=True)
    other = connection.channel()
    expect_redelivery(other, auto_ack=False)
    other.close()
    other = connect().channel()
    expect_redelivery(other, auto_ack=False)
    other.basic_ack(99)
    assert_raises((pika.exceptions.ChannelClosedByBroker, pika.exceptions.ChannelWrongStateError), other.basic_qos)
    expect_redelivery()
    assert_raises(pika.exceptions.ChannelClosedByBroker, connect().channel().queue_declare, "none", passive=True)

    # Three messages in one transaction, with a prefetch of 2 and a multiple ack.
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

    # The harness must ignore a temporary reply queue.
    replies = channel.queue_declare("", exclusive=True).method.queue
    publish(key=replies, body=b"reply")
    assert next(channel.consume(replies, auto_ack=True))[2] == b"reply"
    channel.cancel()
    channel.queue_purge(replies)
    channel.queue_delete(replies)
    connection.close()
