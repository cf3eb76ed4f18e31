"""ReceiveMessage, visibility timeouts and deletion."""

import concurrent.futures
import json
import socket
import time
from urllib.parse import urlparse

from kit import check, expect, expect_equal, timed

DEFAULT_FIELDS = {"MessageId", "ReceiptHandle", "MD5OfBody", "Body"}

# The longest wait that SQS allows, in seconds. A poll that ends in half of it was woken up, however
# busy the machine is.
MAX_WAIT = 20
EARLY = MAX_WAIT / 2


@check("receiving", core=True)
def respects_max_messages(k):
    """A receive returns one message by default, and never more than MaxNumberOfMessages."""
    url = k.queue()
    for n in range(12):
        k.send(url, str(n))
    expect_equal(len(k.sqs.receive_message(QueueUrl=url)["Messages"]), 1, "default")
    expect(len(k.receive(url, MaxNumberOfMessages=3)) <= 3, "received more messages than requested")
    expect(
        len(k.receive(url, MaxNumberOfMessages=10)) <= 10, "received more messages than requested"
    )


@check("receiving")
def max_messages_range(k):
    """MaxNumberOfMessages must be between 1 and 10."""
    url = k.queue()
    for bad in (0, 11):
        k.expect_error(
            lambda: k.receive(url, MaxNumberOfMessages=bad),
            "InvalidParameterValue",
            "ReadCountOutOfRange",
        )


@check("receiving")
def wait_range(k):
    """WaitTimeSeconds must be between 0 and 20."""
    url = k.queue()
    for bad in (-1, 21):
        k.expect_error(lambda: k.receive(url, WaitTimeSeconds=bad), "InvalidParameterValue")


@check("receiving")
def visibility_range(k):
    """VisibilityTimeout must be between 0 and 43,200 seconds."""
    url = k.queue()
    for bad in (-1, 43201):
        k.expect_error(lambda: k.receive(url, VisibilityTimeout=bad), "InvalidParameterValue")


@check("receiving", core=True)
def empty_queue(k):
    """A short poll of an empty queue immediately returns no messages."""
    url = k.queue()
    reply, elapsed = timed(lambda: k.sqs.receive_message(QueueUrl=url))
    expect(not reply.get("Messages"), "received unexpected messages")
    expect(elapsed < 1, f"the receive took {elapsed:.1f} s")


@check("long polls", core=True)
def long_poll_returns_on_send(k):
    """A long poll returns when a message is sent."""
    url = k.queue()
    k.run_later(0.5, lambda: k.send(url, "late"))
    got, elapsed = timed(lambda: k.receive(url, WaitTimeSeconds=MAX_WAIT))
    expect_equal([m["Body"] for m in got], ["late"], "bodies")
    expect(0.3 < elapsed < EARLY, f"the receive took {elapsed:.1f} s")


@check("long polls", core=True)
def long_poll_times_out(k):
    """A long poll of an empty queue returns no messages after the wait time."""
    url = k.queue()
    got, elapsed = timed(lambda: k.receive(url, WaitTimeSeconds=1))
    expect_equal(got, [], "messages")
    expect(0.95 < elapsed < 2, f"the receive took {elapsed:.1f} s")


@check("long polls")
def long_poll_returns_after_delay(k):
    """A long poll returns when a delayed message becomes visible."""
    url = k.queue()
    k.send(url, DelaySeconds=1)
    got, elapsed = timed(lambda: k.receive(url, WaitTimeSeconds=MAX_WAIT))
    expect_equal(len(got), 1, "messages")
    expect(elapsed < EARLY, f"the receive took {elapsed:.1f} s")


@check("long polls", core=True)
def long_poll_returns_after_visibility_timeout(k):
    """A long poll returns when a message in flight becomes visible again."""
    url = k.queue()
    k.send(url)
    k.receive_one(url, VisibilityTimeout=1)
    got, elapsed = timed(lambda: k.receive(url, WaitTimeSeconds=MAX_WAIT))
    expect_equal(len(got), 1, "messages")
    expect(elapsed < EARLY, f"the receive took {elapsed:.1f} s")


@check("long polls")
def long_poll_returns_on_release(k):
    """A long poll returns when another consumer releases a message."""
    url = k.queue()
    k.send(url)
    handle = k.receive_one(url)["ReceiptHandle"]
    k.run_later(
        0.5,
        lambda: k.sqs.change_message_visibility(
            QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=0
        ),
    )
    got, elapsed = timed(lambda: k.receive(url, WaitTimeSeconds=MAX_WAIT))
    expect_equal(len(got), 1, "messages")
    expect(elapsed < EARLY, f"the receive took {elapsed:.1f} s")


@check("long polls")
def queue_wait_time(k):
    """ReceiveMessageWaitTimeSeconds is the default wait time. WaitTimeSeconds=0 overrides it."""
    url = k.queue(ReceiveMessageWaitTimeSeconds=1)
    _, elapsed = timed(lambda: k.receive(url))
    expect(elapsed > 0.95, f"the receive took {elapsed:.1f} s")
    url = k.queue(ReceiveMessageWaitTimeSeconds=MAX_WAIT)
    _, elapsed = timed(lambda: k.receive(url, WaitTimeSeconds=0))
    expect(elapsed < EARLY, f"the receive took {elapsed:.1f} s")


@check("long polls", core=True)
def abandoned_long_poll_consumes_nothing(k):
    """A client that disconnects during a long poll does not consume a message."""
    url = k.queue()
    parsed = urlparse(k.endpoint)
    body = json.dumps({"QueueUrl": url, "WaitTimeSeconds": 10})
    request = (
        f"POST / HTTP/1.1\r\nHost: {parsed.netloc}\r\nContent-Type: application/x-amz-json-1.0\r\n"
        "Authorization: AWS4-HMAC-SHA256 Credential=test/20250101/us-east-1/sqs/aws4_request, SignedHeaders=host, Signature=0\r\n"
        f"X-Amz-Target: AmazonSQS.ReceiveMessage\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    )
    for _ in range(5):
        with socket.create_connection((parsed.hostname, parsed.port)) as connection:
            connection.sendall(request.encode())
            time.sleep(0.1)
    time.sleep(0.2)
    k.send(url)
    expect_equal(len(k.receive(url)), 1, "messages")


@check("long polls")
def send_wakes_one_long_poll(k):
    """With several long polls open, each message is delivered to exactly one."""
    url = k.queue()
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        polls = [
            pool.submit(k.receive, url, WaitTimeSeconds=MAX_WAIT, MaxNumberOfMessages=1) for _ in range(4)
        ]
        time.sleep(0.3)
        sent = {k.send(url, str(n))["MessageId"] for n in range(4)}
        got = [m["MessageId"] for poll in polls for m in poll.result()]
    expect_equal(sorted(got), sorted(sent), "ids")


@check("receiving", core=True)
def no_attributes_by_default(k):
    """A receive returns no message attributes or system attributes unless it requests them."""
    url = k.queue()
    k.send(url, MessageAttributes={"a": {"DataType": "String", "StringValue": "x"}})
    expect_equal(set(k.receive_one(url)), DEFAULT_FIELDS, "fields")


@check("receiving")
def attributes_by_name_and_prefix(k):
    """Attributes can be selected by name or by prefix.*. The MD5 covers only the selected ones."""
    from check_sending import attributes_md5

    url = k.queue()
    value = {"DataType": "String", "StringValue": "x"}
    k.send(url, MessageAttributes={name: value for name in ("a", "b.one", "b.two", "c")})
    for requested, expected in (
        (["a"], ["a"]),
        (["b.*"], ["b.one", "b.two"]),
        (["a", "b.*"], ["a", "b.one", "b.two"]),
        ([".*"], ["a", "b.one", "b.two", "c"]),
        (["none"], []),
    ):
        got = k.receive_one(url, MessageAttributeNames=requested, VisibilityTimeout=0)
        returned = got.get("MessageAttributes", {})
        expect_equal(sorted(returned), expected, f"attributes for {requested}")
        expected_md5 = attributes_md5(returned) if returned else None
        expect_equal(got.get("MD5OfMessageAttributes"), expected_md5, f"MD5 for {requested}")


@check("receiving", core=True)
def receive_count_and_timestamps(k):
    """The receive count, sent timestamp and first receive timestamp are correct."""
    url = k.queue()
    before = time.time() * 1000 - 1
    k.send(url)
    first = k.receive_one(url, AttributeNames=["All"], VisibilityTimeout=0)["Attributes"]
    time.sleep(0.1)
    second = k.receive_one(url, AttributeNames=["All"])["Attributes"]
    expect_equal(
        (first["ApproximateReceiveCount"], second["ApproximateReceiveCount"]), ("1", "2"), "counts"
    )
    for name in ("SentTimestamp", "ApproximateFirstReceiveTimestamp"):
        expect_equal(second[name], first[name], name)
        expect(before <= int(first[name]) <= time.time() * 1000 + 1, f"{name} {first[name]}")
    expect("SenderId" in first, "no SenderId")


@check("receiving")
def message_system_attribute_names(k):
    """MessageSystemAttributeNames is equivalent to AttributeNames."""
    url = k.queue()
    k.send(url)
    got = k.receive_one(url, MessageSystemAttributeNames=["SentTimestamp"])
    expect_equal(list(got.get("Attributes", {})), ["SentTimestamp"], "attributes")


@check("receiving")
def receive_rejects_unknown_system_attribute(k):
    """A receive that requests an unknown system attribute is rejected."""
    url = k.queue()
    k.expect_error(lambda: k.receive(url, AttributeNames=["Nonsense"]), "InvalidAttributeName")


@check("receiving", core=True)
def new_handle_per_receive(k):
    """Each receive of a message returns a new receipt handle."""
    url = k.queue()
    k.send(url)
    got = [k.receive_one(url, VisibilityTimeout=0) for _ in range(3)]
    expect_equal(len({m["ReceiptHandle"] for m in got}), 3, "handles")
    expect_equal(len({m["MessageId"] for m in got}), 1, "ids")


@check("visibility", core=True)
def no_duplicates_within_visibility_timeout(k):
    """Eight concurrent consumers never receive a message twice within its visibility timeout."""
    url = k.queue()
    for start in range(0, 200, 10):
        batch = [{"Id": str(n), "MessageBody": str(start + n)} for n in range(10)]
        k.sqs.send_message_batch(QueueUrl=url, Entries=batch)

    def drain():
        got = []
        while messages := k.receive(url):
            got += [m["MessageId"] for m in messages]
        return got

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        ids = [i for run in [pool.submit(drain) for _ in range(8)] for i in run.result()]
    expect_equal((len(ids), len(set(ids))), (200, 200), "deliveries and messages")


@check("visibility", core=True)
def receive_visibility_timeout(k):
    """A message is invisible for the timeout that the receive requested, then reappears."""
    url = k.queue()
    k.send(url)
    k.receive_one(url, VisibilityTimeout=1)
    start = time.monotonic()
    expect_equal(k.receive(url), [], "messages")
    expect_equal(len(k.poll(url)), 1, "messages")
    expect(time.monotonic() - start > 0.8, "the message reappeared too early")


@check("visibility", core=True)
def queue_visibility_timeout(k):
    """A receive uses the queue's visibility timeout by default."""
    url = k.queue(VisibilityTimeout=1)
    k.send(url)
    k.receive_one(url)
    expect_equal(k.receive(url), [], "messages")
    expect_equal(len(k.poll(url)), 1, "messages")


@check("visibility")
def visibility_zero(k):
    """With VisibilityTimeout=0, the message stays visible and its receipt handle is valid."""
    url = k.queue()
    k.send(url)
    message = k.receive_one(url, VisibilityTimeout=0)
    expect_equal(k.counts(url), (1, 0, 0), "counts")
    k.delete(url, message)
    expect_equal(k.counts(url), (0, 0, 0), "counts")


@check("visibility", core=True)
def change_to_zero(k):
    """ChangeMessageVisibility with a timeout of 0 makes a message visible immediately."""
    url = k.queue()
    k.send(url)
    handle = k.receive_one(url)["ReceiptHandle"]
    k.sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=0)
    k.receive_one(url)


@check("visibility", core=True)
def change_counts_from_now(k):
    """ChangeMessageVisibility counts from the call, not from the receive."""
    url = k.queue()
    k.send(url)
    handle = k.receive_one(url, VisibilityTimeout=2)["ReceiptHandle"]
    time.sleep(1)
    k.sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=2)
    time.sleep(1.5)
    expect_equal(k.receive(url), [], "messages")
    expect_equal(len(k.poll(url)), 1, "messages")


@check("visibility")
def change_range(k):
    """A new visibility timeout must be between 0 and 43,200 seconds."""
    url = k.queue()
    k.send(url)
    handle = k.receive_one(url)["ReceiptHandle"]
    for bad in (-1, 43201):
        k.expect_error(
            lambda: k.sqs.change_message_visibility(
                QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=bad
            ),
            "InvalidParameterValue",
        )


@check("visibility")
def max_time_in_flight(k):
    """A message can stay in flight for at most 12 hours after it is received."""
    url = k.queue()
    k.send(url)
    handle = k.receive_one(url)["ReceiptHandle"]
    time.sleep(1.1)
    k.expect_error(
        lambda: k.sqs.change_message_visibility(
            QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=43200
        ),
        "InvalidParameterValue",
    )


@check("visibility")
def change_with_invalid_handle(k):
    """ChangeMessageVisibility rejects an invalid receipt handle."""
    url = k.queue()
    k.expect_error(
        lambda: k.sqs.change_message_visibility(
            QueueUrl=url, ReceiptHandle="garbage", VisibilityTimeout=1
        ),
        "ReceiptHandleIsInvalid",
    )


@check("visibility")
def change_deleted_message(k):
    """The visibility timeout of a deleted message cannot be changed."""
    url = k.queue()
    k.send(url)
    message = k.receive_one(url)
    k.delete(url, message)
    k.expect_error(
        lambda: k.sqs.change_message_visibility(
            QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=1
        ),
        "InvalidParameterValue",
        "ReceiptHandleIsInvalid",
        "MessageNotInflight",
    )


@check("visibility")
def change_visible_message(k):
    """A visibility timeout that has passed can be extended until the message is received again."""
    url = k.queue()
    k.send(url)
    handle = k.receive_one(url, VisibilityTimeout=0)["ReceiptHandle"]
    k.sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=30)
    assert "Messages" not in k.sqs.receive_message(QueueUrl=url, WaitTimeSeconds=0)


@check("deletion", core=True)
def delete_is_idempotent(k):
    """DeleteMessage removes the message, and repeating it is not an error."""
    url = k.queue()
    k.send(url)
    message = k.receive_one(url)
    k.delete(url, message)
    k.delete(url, message)
    expect_equal(k.counts(url), (0, 0, 0), "counts")


@check("deletion")
def delete_with_invalid_handle(k):
    """DeleteMessage rejects an invalid receipt handle."""
    url = k.queue()
    k.expect_error(
        lambda: k.sqs.delete_message(QueueUrl=url, ReceiptHandle="garbage"),
        "ReceiptHandleIsInvalid",
    )


@check("deletion", core=True)
def delete_after_visibility_timeout(k):
    """The latest receipt handle still deletes a message after its visibility timeout expires."""
    url = k.queue()
    k.send(url)
    message = k.receive_one(url, VisibilityTimeout=1)
    time.sleep(1.2)
    k.delete(url, message)
    expect_equal(k.receive(url), [], "messages")
    expect_equal(k.counts(url), (0, 0, 0), "counts")


@check("deletion")
def delete_with_stale_handle(k):
    """After a redelivery, the old receipt handle is accepted but does not delete the message."""
    url = k.queue()
    k.send(url)
    old = k.receive_one(url, VisibilityTimeout=0)
    k.receive_one(url)
    k.delete(url, old)
    expect_equal(k.counts(url), (0, 1, 0), "counts")


@check("counts", core=True)
def message_counts(k):
    """Visible, in-flight and delayed messages are counted separately."""
    url = k.queue()
    for _ in range(3):
        k.send(url)
    k.send(url, DelaySeconds=60)
    k.receive(url, MaxNumberOfMessages=1)
    expect_equal(k.counts(url), (2, 1, 1), "counts")


@check("counts", slow=True)
def retention(k):
    """A message is dropped after the retention period."""
    url = k.queue(MessageRetentionPeriod=60)
    k.send(url)
    time.sleep(61.5)
    expect_equal(k.receive(url), [], "messages")
    expect_equal(k.counts(url), (0, 0, 0), "counts")
