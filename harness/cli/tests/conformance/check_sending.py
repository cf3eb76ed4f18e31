"""SendMessage and SendMessageBatch."""

import base64
import hashlib
import struct
import time

from kit import check, expect, expect_equal

MIB = 1048576


def md5(data):
    return hashlib.md5(data).hexdigest()


def attributes_md5(attributes):
    """Computes the MD5 of message attributes as the SQS developer guide describes."""
    buffer = b""
    for name in sorted(attributes):
        value = attributes[name]
        data_type = value["DataType"]
        binary = data_type.startswith("Binary")
        payload = value["BinaryValue"] if binary else value["StringValue"].encode()
        for part in (name.encode(), data_type.encode()):
            buffer += struct.pack(">I", len(part)) + part
        buffer += b"\x02" if binary else b"\x01"
        buffer += struct.pack(">I", len(payload)) + payload
    return md5(buffer)


ATTRIBUTES = {
    "text": {"DataType": "String", "StringValue": "välue"},
    "number": {"DataType": "Number", "StringValue": "-12.50"},
    "bytes": {"DataType": "Binary", "BinaryValue": bytes(range(256))},
    "own.kind": {"DataType": "String.mine", "StringValue": "x"},
    "image": {"DataType": "Binary.png", "BinaryValue": b"\x89PNG"},
}


@check("sending", core=True)
def body_and_md5(k):
    """A body arrives unchanged. Both the send and the receive return its MD5."""
    url = k.queue()
    body = "Grüße \t\r\n <&\"'> \U0001f600 \ufffd"
    sent = k.send(url, body)
    expect_equal(sent["MD5OfMessageBody"], md5(body.encode()), "MD5 of the send")
    got = k.receive_one(url)
    expect_equal(got["Body"], body, "body")
    expect_equal(got["MD5OfBody"], md5(body.encode()), "MD5 of the receive")
    expect_equal(got["MessageId"], sent["MessageId"], "id")


@check("sending", core=True)
def attributes_and_md5(k):
    """Attributes of every type arrive unchanged. Both the send and the receive return their MD5."""
    url = k.queue()
    sent = k.send(url, MessageAttributes=ATTRIBUTES)
    expect_equal(sent.get("MD5OfMessageAttributes"), attributes_md5(ATTRIBUTES), "MD5 of the send")
    got = k.receive_one(url, MessageAttributeNames=["All"])
    expect_equal(got.get("MessageAttributes"), ATTRIBUTES, "attributes")
    expect_equal(
        got.get("MD5OfMessageAttributes"), attributes_md5(ATTRIBUTES), "MD5 of the receive"
    )


@check("sending")
def system_attributes_and_md5(k):
    """AWSTraceHeader is accepted, has an MD5 and can be received."""
    url = k.queue()
    trace = "Root=1-5759e988-bd862e3fe1be46a994272793;Sampled=1"
    system = {"AWSTraceHeader": {"DataType": "String", "StringValue": trace}}
    sent = k.send(url, MessageSystemAttributes=system)
    expect_equal(sent.get("MD5OfMessageSystemAttributes"), attributes_md5(system), "MD5")
    expect("MD5OfMessageAttributes" not in sent, "unexpected MD5OfMessageAttributes")
    got = k.receive_one(url, AttributeNames=["AWSTraceHeader"])
    expect_equal(got.get("Attributes"), {"AWSTraceHeader": trace}, "attributes")


@check("sending")
def unknown_system_attribute(k):
    """A send is rejected if it has any system attribute other than AWSTraceHeader."""
    url = k.queue()
    system = {"Nonsense": {"DataType": "String", "StringValue": "x"}}
    k.expect_error(lambda: k.send(url, MessageSystemAttributes=system))


@check("sending", core=True)
def empty_body(k):
    """An empty body is rejected."""
    url = k.queue()
    k.expect_error(lambda: k.send(url, ""))


@check("sending")
def forbidden_characters(k):
    """Characters outside the documented ranges are rejected, and the bounds are accepted."""
    url = k.queue()
    for bad in ("\x00", "\x08", "\x1f", "\ufffe", "\uffff"):
        k.expect_error(lambda: k.send(url, f"a{bad}b"), "InvalidMessageContents")
    k.send(url, "\t\n\r \ud7ff\ue000\ufffd\U00010000\U0010ffff")


@check("sending", core=True)
def max_message_size(k):
    """A message can be at most 1 MiB."""
    url = k.queue()
    k.send(url, "x" * MIB)
    expect_equal(len(k.receive_one(url)["Body"]), MIB, "length")
    k.expect_error(lambda: k.send(url, "x" * (MIB + 1)), "InvalidParameterValue")


@check("sending")
def size_counts_bytes(k):
    """Size is measured in UTF-8 bytes, not in characters."""
    url = k.queue(MaximumMessageSize=1024)
    k.send(url, "ü" * 512)
    k.expect_error(lambda: k.send(url, "ü" * 513), "InvalidParameterValue")


@check("sending")
def attributes_count_toward_the_size(k):
    """The name, type and value of each attribute count toward the message size."""
    url = k.queue(MaximumMessageSize=1024)
    attribute = {"name": {"DataType": "String", "StringValue": "value"}}
    free = 1024 - len("name" + "String" + "value")
    k.send(url, "x" * free, MessageAttributes=attribute)
    k.expect_error(
        lambda: k.send(url, "x" * (free + 1), MessageAttributes=attribute), "InvalidParameterValue"
    )


@check("sending")
def queue_max_message_size(k):
    """The queue's MaximumMessageSize is enforced."""
    url = k.queue(MaximumMessageSize=2048)
    k.send(url, "x" * 2048)
    k.expect_error(lambda: k.send(url, "x" * 2049), "InvalidParameterValue")


@check("sending")
def at_most_ten_attributes(k):
    """An eleventh attribute is rejected."""
    url = k.queue()
    many = {f"a{n}": {"DataType": "String", "StringValue": "x"} for n in range(11)}
    k.expect_error(lambda: k.send(url, MessageAttributes=many), "InvalidParameterValue")


@check("sending")
def attribute_names(k):
    """Attribute names follow the documented rules."""
    url = k.queue()
    value = {"DataType": "String", "StringValue": "x"}
    k.send(url, MessageAttributes={"A-b_c.9": value})
    for bad in ("AWS.x", "amazon.x", ".a", "a.", "a..b", "a b", "x" * 257):
        k.expect_error(lambda: k.send(url, MessageAttributes={bad: value}), "InvalidParameterValue")


@check("sending")
def attribute_types_and_values(k):
    """An attribute must be a String, Number or Binary with a valid, non-empty value."""
    url = k.queue()
    for bad in (
        {"DataType": "Text", "StringValue": "x"},
        {"DataType": "String", "StringValue": ""},
        {"DataType": "Number", "StringValue": "one"},
        {"DataType": "String"},
        {"StringValue": "x"},
    ):
        k.expect_error(lambda: k.send(url, MessageAttributes={"a": bad}))


@check("sending", core=True)
def message_delay(k):
    """A delayed message becomes visible only after its delay."""
    url = k.queue()
    start = time.monotonic()
    k.send(url, DelaySeconds=1)
    expect_equal(k.receive(url), [], "messages")
    expect_equal(k.counts(url), (0, 0, 1), "counts")
    got = k.poll(url)
    expect_equal(len(got), 1, "messages")
    expect(time.monotonic() - start >= 0.99, "the message was delivered too early")


@check("sending")
def queue_delay(k):
    """The queue's DelaySeconds applies by default. A message can override it with 0."""
    url = k.queue(DelaySeconds=2)
    k.send(url, "queue's")
    k.send(url, "none", DelaySeconds=0)
    expect_equal([m["Body"] for m in k.receive(url)], ["none"], "bodies")
    expect_equal([m["Body"] for m in k.poll(url)], ["queue's"], "bodies")


@check("sending")
def delay_range(k):
    """A delay must be between 0 and 900 seconds."""
    url = k.queue()
    k.send(url, DelaySeconds=900)
    for bad in (-1, 901):
        k.expect_error(lambda: k.send(url, DelaySeconds=bad), "InvalidParameterValue")


def entries(count, **kwargs):
    return [{"Id": f"e{n}", "MessageBody": f"body {n}", **kwargs} for n in range(count)]


@check("batches", core=True)
def send_batch(k):
    """A batch of ten succeeds and returns the ID and MD5 of each entry."""
    url = k.queue()
    reply = k.sqs.send_message_batch(QueueUrl=url, Entries=entries(10))
    expect_equal(
        sorted(e["Id"] for e in reply["Successful"]), sorted(f"e{n}" for n in range(10)), "ids"
    )
    for entry in reply["Successful"]:
        body = f"body {entry['Id'][1:]}"
        expect_equal(entry["MD5OfMessageBody"], md5(body.encode()), "MD5")
    expect_equal(k.counts(url), (10, 0, 0), "counts")


@check("batches")
def empty_batch(k):
    """A batch without entries is rejected."""
    url = k.queue()
    k.expect_error(lambda: k.sqs.send_message_batch(QueueUrl=url, Entries=[]), "EmptyBatchRequest")
    k.expect_error(
        lambda: k.sqs.delete_message_batch(QueueUrl=url, Entries=[]), "EmptyBatchRequest"
    )


@check("batches")
def eleven_entries(k):
    """A batch of eleven is rejected, and no entry is sent."""
    url = k.queue()
    k.expect_error(
        lambda: k.sqs.send_message_batch(QueueUrl=url, Entries=entries(11)),
        "TooManyEntriesInBatchRequest",
    )
    expect_equal(k.counts(url), (0, 0, 0), "counts")


@check("batches")
def duplicate_ids(k):
    """The entry IDs in a batch must be distinct."""
    url = k.queue()
    k.expect_error(
        lambda: k.sqs.send_message_batch(QueueUrl=url, Entries=entries(1) * 2),
        "BatchEntryIdsNotDistinct",
    )


@check("batches")
def invalid_ids(k):
    """An entry ID has at most 80 letters, digits, hyphens and underscores."""
    url = k.queue()
    for bad in ("", "a b", "a.b", "x" * 81):
        entry = {"Id": bad, "MessageBody": "x"}
        k.expect_error(
            lambda: k.sqs.send_message_batch(QueueUrl=url, Entries=[entry]), "InvalidBatchEntryId"
        )


@check("batches")
def total_size(k):
    """The total size of a batch is at most 1 MiB."""
    url = k.queue()
    half = [{"Id": str(n), "MessageBody": "x" * (MIB // 2)} for n in range(2)]
    k.sqs.send_message_batch(QueueUrl=url, Entries=half)
    half[0]["MessageBody"] += "x"
    k.expect_error(
        lambda: k.sqs.send_message_batch(QueueUrl=url, Entries=half), "BatchRequestTooLong"
    )


@check("batches", core=True)
def batch_with_invalid_body(k):
    """An entry with a forbidden character fails; the others are sent."""
    url = k.queue()
    batch = entries(3)
    batch[1]["MessageBody"] = "\x00"
    reply = k.sqs.send_message_batch(QueueUrl=url, Entries=batch)
    expect_equal(sorted(e["Id"] for e in reply["Successful"]), ["e0", "e2"], "successful")
    failed = reply.get("Failed", [])
    expect_equal([(e["Id"], e["SenderFault"]) for e in failed], [("e1", True)], "failed")
    expect_equal(k.counts(url), (2, 0, 0), "counts")


@check("batches")
def batch_with_invalid_delay(k):
    """An entry with a delay out of range fails; the others are sent."""
    url = k.queue()
    batch = entries(2)
    batch[0]["DelaySeconds"] = 901
    reply = k.sqs.send_message_batch(QueueUrl=url, Entries=batch)
    expect_equal([e["Id"] for e in reply.get("Failed", [])], ["e0"], "failed")
    expect_equal([e["Id"] for e in reply["Successful"]], ["e1"], "successful")


@check("batches")
def batch_attributes(k):
    """Each entry can have its own attributes and delay."""
    url = k.queue()
    batch = entries(2)
    batch[0]["MessageAttributes"] = ATTRIBUTES
    batch[1]["DelaySeconds"] = 60
    reply = k.sqs.send_message_batch(QueueUrl=url, Entries=batch)
    digests = {e["Id"]: e.get("MD5OfMessageAttributes") for e in reply["Successful"]}
    expect_equal(digests, {"e0": attributes_md5(ATTRIBUTES), "e1": None}, "MD5s")
    expect_equal(k.counts(url), (1, 0, 1), "counts")


@check("batches", core=True)
def delete_batch(k):
    """An entry with an invalid receipt handle fails; the others are deleted."""
    url = k.queue()
    k.sqs.send_message_batch(QueueUrl=url, Entries=entries(3))
    got = k.receive(url)
    batch = [{"Id": f"d{n}", "ReceiptHandle": m["ReceiptHandle"]} for n, m in enumerate(got)]
    batch.append({"Id": "bad", "ReceiptHandle": "garbage"})
    reply = k.sqs.delete_message_batch(QueueUrl=url, Entries=batch)
    expect_equal(len(reply["Successful"]), 3, "successful")
    expect_equal(
        [(e["Id"], e["Code"]) for e in reply.get("Failed", [])],
        [("bad", "ReceiptHandleIsInvalid")],
        "failed",
    )
    expect_equal(k.counts(url), (0, 0, 0), "counts")


@check("batches")
def change_visibility_batch(k):
    """An entry with an out-of-range timeout fails; the others are applied."""
    url = k.queue()
    k.sqs.send_message_batch(QueueUrl=url, Entries=entries(2))
    got = k.receive(url)
    handles = [m["ReceiptHandle"] for m in got]
    reply = k.sqs.change_message_visibility_batch(
        QueueUrl=url,
        Entries=[
            {"Id": "ok", "ReceiptHandle": handles[0], "VisibilityTimeout": 0},
            {"Id": "bad", "ReceiptHandle": handles[1], "VisibilityTimeout": 43201},
        ],
    )
    expect_equal([e["Id"] for e in reply["Successful"]], ["ok"], "successful")
    expect_equal([e["Id"] for e in reply.get("Failed", [])], ["bad"], "failed")
    expect_equal(k.receive_one(url)["MessageId"], got[0]["MessageId"], "id")


@check("sending")
def binary_is_base64_encoded(k):
    """BinaryValue is base64-encoded in the JSON protocol."""
    url = k.queue()
    k.send(url, MessageAttributes={"b": {"DataType": "Binary", "BinaryValue": b"\x00\xff"}})
    body = '{"QueueUrl":"%s","MessageAttributeNames":["b"]}' % url
    status, _, reply = k.raw("ReceiveMessage", body)
    expect_equal(status, 200, "status")
    expect(base64.b64encode(b"\x00\xff") in reply, reply)
