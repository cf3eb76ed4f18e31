"""FIFO queues: ordering, deduplication and validation."""

import hashlib
import json

from kit import check, expect, expect_equal


def fifo(k, **attributes):
    return k.queue(k.name() + ".fifo", FifoQueue="true", **attributes)


def send(k, url, group, body, **kwargs):
    kwargs.setdefault("MessageDeduplicationId", body)
    return k.send(url, body, MessageGroupId=group, **kwargs)


def bodies(messages):
    return [message["Body"] for message in messages]


@check("fifo")
def requires_suffix_and_attribute(k):
    """A FIFO queue needs both a name that ends in .fifo and FifoQueue=true."""
    url = fifo(k)
    expect_equal(k.attributes(url, "FifoQueue"), {"FifoQueue": "true"}, "attributes")
    expect_equal(k.attributes(url)["ContentBasedDeduplication"], "false", "default")
    k.expect_error(lambda: k.queue(k.name(), FifoQueue="true"), "InvalidParameterValue")
    k.expect_error(lambda: k.queue(k.name() + ".fifo"), "InvalidParameterValue")
    standard = k.queue()
    expect(
        "FifoQueue" not in k.attributes(standard), "a standard queue has the FifoQueue attribute"
    )
    k.expect_error(lambda: k.queue(ContentBasedDeduplication="true"), "InvalidAttributeName")


@check("fifo", core=True)
def order_within_a_group(k):
    """Messages in a group are received in order. A message in flight blocks its group."""
    url = fifo(k)
    for body in ("a", "b", "c"):
        send(k, url, "g", body)
    first = k.receive(url, MaxNumberOfMessages=2)
    expect_equal(bodies(first), ["a", "b"], "first receive")
    expect_equal(k.receive(url), [], "received while the group is blocked")
    k.delete(url, first[0])
    expect_equal(k.receive(url), [], "received while `b` is in flight")
    k.delete(url, first[1])
    expect_equal(bodies(k.receive(url)), ["c"], "afterwards")


@check("fifo", core=True)
def groups_are_independent(k):
    """A blocked group does not block other groups."""
    url = fifo(k)
    for group, body in (("g", "g1"), ("h", "h1"), ("g", "g2")):
        send(k, url, group, body)
    expect_equal(bodies(k.receive(url, MaxNumberOfMessages=1)), ["g1"], "first")
    expect_equal(bodies(k.receive(url)), ["h1"], "second")


@check("fifo")
def released_message_keeps_position(k):
    """A message that becomes visible again is received before later messages."""
    url = fifo(k)
    for body in ("a", "b"):
        send(k, url, "g", body)
    first = k.receive_one(url, MaxNumberOfMessages=1)
    k.sqs.change_message_visibility(
        QueueUrl=url, ReceiptHandle=first["ReceiptHandle"], VisibilityTimeout=0
    )
    expect_equal(bodies(k.receive(url)), ["a", "b"], "received")


@check("fifo", core=True)
def deduplicates_by_id(k):
    """A second send with the same deduplication ID succeeds but is not delivered."""
    url = fifo(k)
    one = send(k, url, "g", "a", MessageDeduplicationId="id")
    two = send(k, url, "g", "b", MessageDeduplicationId="id")
    expect_equal(two["MessageId"], one["MessageId"], "MessageId")
    expect_equal(two["SequenceNumber"], one["SequenceNumber"], "SequenceNumber")
    expect_equal(bodies(k.receive(url)), ["a"], "received")


@check("fifo")
def deduplicates_by_content(k):
    """With ContentBasedDeduplication, the deduplication ID is the SHA-256 of the body."""
    url = fifo(k, ContentBasedDeduplication="true")
    for _ in range(2):
        k.send(url, "same", MessageGroupId="g")
    got = k.receive_one(url, AttributeNames=["All"])
    digest = hashlib.sha256(b"same").hexdigest()
    expect_equal(got["Attributes"]["MessageDeduplicationId"], digest, "id")


@check("fifo")
def deduplication_scope(k):
    """With DeduplicationScope=messageGroup, messages are deduplicated per group."""
    url = fifo(k, DeduplicationScope="messageGroup", FifoThroughputLimit="perMessageGroupId")
    for group in ("g", "h", "g"):
        send(k, url, group, group, MessageDeduplicationId="id")
    expect_equal(sorted(bodies(k.receive(url))), ["g", "h"], "received")
    k.expect_error(lambda: fifo(k, FifoThroughputLimit="perMessageGroupId"))


@check("fifo")
def fifo_attributes(k):
    """A received message has a group ID, a deduplication ID and an increasing sequence number."""
    url = fifo(k)
    sent = [send(k, url, "g", body)["SequenceNumber"] for body in ("a", "b")]
    got = k.receive(url, AttributeNames=["All"])
    expect_equal([m["Attributes"]["SequenceNumber"] for m in got], sent, "sequence numbers")
    expect(int(sent[0]) < int(sent[1]), "sequence numbers do not increase")
    expect_equal(got[0]["Attributes"]["MessageGroupId"], "g", "group")
    expect_equal(got[0]["Attributes"]["MessageDeduplicationId"], "a", "id")


@check("fifo")
def validates_fifo_send(k):
    """A send needs a group ID and a deduplication ID, and must not set a delay."""
    url = fifo(k)
    k.expect_error(lambda: k.send(url, "x", MessageDeduplicationId="x"), "MissingParameter")
    k.expect_error(lambda: k.send(url, "x", MessageGroupId="g"), "InvalidParameterValue")
    k.expect_error(lambda: send(k, url, "g", "x", DelaySeconds=1), "InvalidParameterValue")
    k.expect_error(lambda: send(k, url, "g" * 129, "x"), "InvalidParameterValue")
    k.expect_error(
        lambda: send(k, url, "g", "x", MessageDeduplicationId="ü"), "InvalidParameterValue"
    )
    k.expect_error(
        lambda: k.send(k.queue(), "x", MessageDeduplicationId="x"), "InvalidParameterValue"
    )


@check("fifo")
def batch_preserves_order(k):
    """Batch entries keep their order and fail independently."""
    url = fifo(k)
    entries = [
        {"Id": "1", "MessageBody": "a", "MessageGroupId": "g", "MessageDeduplicationId": "a"},
        {"Id": "2", "MessageBody": "b", "MessageDeduplicationId": "b"},
        {"Id": "3", "MessageBody": "c", "MessageGroupId": "g", "MessageDeduplicationId": "c"},
    ]
    reply = k.sqs.send_message_batch(QueueUrl=url, Entries=entries)
    expect_equal([entry["Id"] for entry in reply["Failed"]], ["2"], "failed")
    expect("SequenceNumber" in reply["Successful"][0], "no sequence number")
    expect_equal(bodies(k.receive(url)), ["a", "c"], "received")


@check("fifo")
def rejects_expired_handle(k):
    """Deleting with an expired receipt handle fails and keeps the message."""
    url = fifo(k)
    send(k, url, "g", "a")
    got = k.receive_one(url, VisibilityTimeout=0)
    k.expect_error(lambda: k.delete(url, got), "InvalidParameterValue")
    expect_equal(bodies(k.receive(url)), ["a"], "received again")


@check("fifo")
def receive_attempt_id(k):
    """Two receives with the same attempt ID return the same deliveries."""
    url = fifo(k)
    send(k, url, "g", "a")
    one = k.receive_one(url, ReceiveRequestAttemptId="try")
    two = k.receive_one(url, ReceiveRequestAttemptId="try")
    expect_equal(two["ReceiptHandle"], one["ReceiptHandle"], "handle")


@check("fifo")
def dead_letter_queue_type_must_match(k):
    """A queue and its dead-letter queue must both be FIFO or both be standard."""
    policy = lambda url: json.dumps({"deadLetterTargetArn": k.arn(url), "maxReceiveCount": 1})
    k.expect_error(lambda: fifo(k, RedrivePolicy=policy(k.queue())), "InvalidParameterValue")
    k.expect_error(lambda: k.queue(RedrivePolicy=policy(fifo(k))), "InvalidParameterValue")
    dead = fifo(k)
    url = fifo(k, RedrivePolicy=policy(dead))
    send(k, url, "g", "poison")
    send(k, url, "g", "next")
    got = k.receive_one(url, MaxNumberOfMessages=1, VisibilityTimeout=0)
    expect_equal(got["Body"], "poison", "first")
    expect_equal(bodies(k.receive(url)), ["next"], "next message in the group")
    expect_equal(bodies(k.receive(dead)), ["poison"], "dead letters")
