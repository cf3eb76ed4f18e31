"""Queues and their attributes."""

import json
import time

from kit import check, expect, expect_equal

RANGES = {
    "DelaySeconds": (0, 900),
    "MaximumMessageSize": (1024, 1048576),
    "MessageRetentionPeriod": (60, 1209600),
    "ReceiveMessageWaitTimeSeconds": (0, 20),
    "VisibilityTimeout": (0, 43200),
}


@check("queues", core=True)
def create_and_find(k):
    """GetQueueUrl returns the same URL as CreateQueue."""
    name = k.name()
    url = k.queue(name)
    expect_equal(k.sqs.get_queue_url(QueueName=name)["QueueUrl"], url, "URL")
    expect(url.endswith("/" + name), url)


@check("queues")
def recreate_with_same_attributes(k):
    """Repeating CreateQueue with the same attributes returns the same URL."""
    name = k.name()
    expect_equal(k.queue(name, DelaySeconds=3), k.queue(name, DelaySeconds=3), "URL")


@check("queues")
def recreate_with_different_attributes(k):
    """Repeating CreateQueue with different attributes is rejected."""
    name = k.name()
    k.queue(name, DelaySeconds=3)
    k.expect_error(lambda: k.queue(name, DelaySeconds=4), "QueueAlreadyExists", "QueueNameExists")


@check("queues")
def validates_queue_names(k):
    """A queue name may contain only letters, digits, hyphens and underscores."""
    k.queue(k.name("A_b-9"))
    for bad in ("with space", "dot.ted", "umläut", "sla/sh"):
        k.expect_error(lambda: k.queue(bad), "InvalidParameterValue")


@check("queues")
def names_have_at_most_80_characters(k):
    """A queue name has at most 80 characters."""
    k.queue(k.name().ljust(80, "x"))
    k.expect_error(lambda: k.queue("x" * 81), "InvalidParameterValue")


@check("queues")
def validates_ranges_on_create(k):
    """CreateQueue accepts the bounds of each documented range and rejects values outside it."""
    for attribute, (low, high) in RANGES.items():
        for good in (low, high):
            k.queue(**{attribute: good})
        for bad in (low - 1, high + 1, "abc"):
            k.expect_error(
                lambda: k.queue(**{attribute: bad}),
                "InvalidAttributeValue",
                "InvalidParameterValue",
            )


@check("queues")
def validates_ranges_on_set(k):
    """SetQueueAttributes rejects out-of-range values and changes nothing."""
    url = k.queue()
    before = k.attributes(url, *RANGES)
    for attribute, (low, high) in RANGES.items():
        for bad in (low - 1, high + 1):
            k.expect_error(
                lambda: k.sqs.set_queue_attributes(QueueUrl=url, Attributes={attribute: str(bad)}),
                "InvalidAttributeValue",
                "InvalidParameterValue",
            )
    expect_equal(k.attributes(url, *RANGES), before, "attributes")


@check("queues")
def unknown_attribute_on_create(k):
    """CreateQueue rejects an unknown attribute."""
    k.expect_error(lambda: k.queue(Nonsense="1"), "InvalidAttributeName")


@check("queues")
def unknown_attribute_on_set(k):
    """SetQueueAttributes rejects an unknown or read-only attribute."""
    url = k.queue()
    for name in ("Nonsense", "QueueArn", "CreatedTimestamp"):
        k.expect_error(
            lambda: k.sqs.set_queue_attributes(QueueUrl=url, Attributes={name: "1"}),
            "InvalidAttributeName",
        )


@check("queues")
def unknown_attribute_on_get(k):
    """GetQueueAttributes rejects an unknown attribute."""
    url = k.queue()
    k.expect_error(lambda: k.attributes(url, "Nonsense"), "InvalidAttributeName")


@check("queues", core=True)
def defaults(k):
    """A new queue has the documented defaults."""
    got = k.attributes(k.queue())
    expected = {
        "DelaySeconds": "0",
        "MaximumMessageSize": "1048576",
        "MessageRetentionPeriod": "345600",
        "ReceiveMessageWaitTimeSeconds": "0",
        "VisibilityTimeout": "30",
        "SqsManagedSseEnabled": "true",
        "ApproximateNumberOfMessages": "0",
        "ApproximateNumberOfMessagesNotVisible": "0",
        "ApproximateNumberOfMessagesDelayed": "0",
    }
    expect_equal({name: got.get(name) for name in expected}, expected, "defaults")
    for absent in ("Policy", "RedrivePolicy", "FifoQueue"):
        expect(absent not in got, f"{absent} is set by default")


@check("queues")
def arn_and_timestamps(k):
    """The ARN and timestamps have the documented format."""
    name = k.name()
    before = int(time.time()) - 1
    url = k.queue(name)
    got = k.attributes(url)
    account = url.rsplit("/", 2)[1]
    expect_equal(got["QueueArn"], f"arn:aws:sqs:us-east-1:{account}:{name}", "ARN")
    for stamp in ("CreatedTimestamp", "LastModifiedTimestamp"):
        expect(before <= int(got[stamp]) <= time.time() + 1, f"{stamp} {got[stamp]}")


@check("queues")
def returns_only_requested_attributes(k):
    """GetQueueAttributes returns only the requested attributes, and none by default."""
    url = k.queue()
    expect_equal(k.attributes(url, "DelaySeconds"), {"DelaySeconds": "0"}, "attributes")
    reply = k.sqs.get_queue_attributes(QueueUrl=url)
    expect_equal(reply.get("Attributes", {}), {}, "attributes")


@check("queues")
def set_keeps_other_attributes(k):
    """SetQueueAttributes does not change attributes that the request omits."""
    url = k.queue(DelaySeconds=7)
    k.sqs.set_queue_attributes(QueueUrl=url, Attributes={"VisibilityTimeout": "11"})
    expect_equal(
        k.attributes(url, "DelaySeconds", "VisibilityTimeout"),
        {"DelaySeconds": "7", "VisibilityTimeout": "11"},
        "attributes",
    )


@check("queues", core=True)
def missing_queue(k):
    """Every action on a missing queue fails with QueueDoesNotExist."""
    url = k.queue()
    missing = url.rsplit("/", 1)[0] + "/" + k.name("missing")
    handle = "x"
    for call in (
        lambda: k.sqs.get_queue_url(QueueName=k.name("missing")),
        lambda: k.send(missing),
        lambda: k.receive(missing),
        lambda: k.sqs.delete_message(QueueUrl=missing, ReceiptHandle=handle),
        lambda: k.sqs.change_message_visibility(
            QueueUrl=missing, ReceiptHandle=handle, VisibilityTimeout=1
        ),
        lambda: k.attributes(missing),
        lambda: k.sqs.set_queue_attributes(QueueUrl=missing, Attributes={"DelaySeconds": "1"}),
        lambda: k.sqs.purge_queue(QueueUrl=missing),
        lambda: k.sqs.list_queue_tags(QueueUrl=missing),
        lambda: k.sqs.list_dead_letter_source_queues(QueueUrl=missing),
    ):
        k.expect_error(call, "NonExistentQueue", "QueueDoesNotExist")


@check("queues")
def list_by_prefix(k):
    """ListQueues filters by name prefix."""
    prefix = k.name("p")
    urls = sorted(k.queue(f"{prefix}-{n}") for n in range(3))
    k.queue()
    expect_equal(sorted(k.sqs.list_queues(QueueNamePrefix=prefix)["QueueUrls"]), urls, "URLs")
    expect_equal(k.sqs.list_queues(QueueNamePrefix=k.name("none")).get("QueueUrls", []), [], "URLs")


@check("queues")
def list_pagination(k):
    """ListQueues with MaxResults returns each queue on exactly one page."""
    prefix = k.name("p")
    urls = sorted(k.queue(f"{prefix}-{n}") for n in range(5))
    seen, token, pages = [], None, 0
    while True:
        kwargs = {"NextToken": token} if token else {}
        page = k.sqs.list_queues(QueueNamePrefix=prefix, MaxResults=2, **kwargs)
        expect(len(page["QueueUrls"]) <= 2, "a page is too long")
        seen += page["QueueUrls"]
        pages += 1
        token = page.get("NextToken")
        if not token:
            break
    expect_equal(sorted(seen), urls, "URLs")
    expect_equal(pages, 3, "pages")


@check("queues")
def validates_page_size(k):
    """MaxResults must be between 1 and 1,000."""
    for bad in (0, 1001):
        k.expect_error(lambda: k.sqs.list_queues(MaxResults=bad))


@check("queues")
def delete_queue(k):
    """DeleteQueue removes the queue and its messages."""
    name = k.name()
    url = k.queue(name)
    k.send(url)
    k.sqs.delete_queue(QueueUrl=url)
    k.expect_error(
        lambda: k.sqs.get_queue_url(QueueName=name), "NonExistentQueue", "QueueDoesNotExist"
    )
    k.expect_error(lambda: k.receive(url), "NonExistentQueue", "QueueDoesNotExist")


@check("queues")
def name_is_reserved_after_delete(k):
    """A queue's name cannot be reused within 60 seconds of its deletion."""
    name = k.name()
    k.sqs.delete_queue(QueueUrl=k.queue(name))
    k.expect_error(lambda: k.queue(name), "QueueDeletedRecently")


@check("queues")
def purge(k):
    """PurgeQueue removes all messages, including those in flight."""
    url = k.queue()
    for _ in range(3):
        k.send(url)
    k.receive(url, MaxNumberOfMessages=1)
    k.sqs.purge_queue(QueueUrl=url)
    expect_equal(k.counts(url), (0, 0, 0), "counts")


@check("queues")
def one_purge_per_minute(k):
    """A second PurgeQueue within 60 seconds is rejected."""
    url = k.queue()
    k.sqs.purge_queue(QueueUrl=url)
    k.expect_error(lambda: k.sqs.purge_queue(QueueUrl=url), "PurgeQueueInProgress")


@check("queues")
def tags(k):
    """Tags can be set at creation, added, replaced and removed."""
    url = k.sqs.create_queue(QueueName=k.name(), tags={"a": "1"})["QueueUrl"]
    k.created.append(url)
    k.sqs.tag_queue(QueueUrl=url, Tags={"a": "2", "b": ""})
    expect_equal(k.sqs.list_queue_tags(QueueUrl=url)["Tags"], {"a": "2", "b": ""}, "tags")
    k.sqs.untag_queue(QueueUrl=url, TagKeys=["a", "never"])
    expect_equal(k.sqs.list_queue_tags(QueueUrl=url)["Tags"], {"b": ""}, "tags")


@check("queues")
def at_most_50_tags(k):
    """A 51st tag is rejected."""
    url = k.queue()
    k.sqs.tag_queue(QueueUrl=url, Tags={str(n): "x" for n in range(50)})
    k.expect_error(lambda: k.sqs.tag_queue(QueueUrl=url, Tags={"one more": "x"}))


@check("queues")
def validates_redrive_policy(k):
    """A redrive policy needs an existing target and a count from 1 to 1,000."""
    dead = k.arn(k.queue())
    for policy in (
        {"deadLetterTargetArn": dead + "-missing", "maxReceiveCount": 3},
        {"deadLetterTargetArn": dead, "maxReceiveCount": 0},
        {"deadLetterTargetArn": dead, "maxReceiveCount": 1001},
        {"deadLetterTargetArn": dead},
        {"maxReceiveCount": 3},
    ):
        k.expect_error(lambda: k.queue(RedrivePolicy=json.dumps(policy)))
    k.expect_error(lambda: k.queue(RedrivePolicy="not json"))


@check("queues")
def redrive_policy_can_be_read_and_removed(k):
    """RedrivePolicy can be read back, and an empty value removes it."""
    url, dead = k.with_dead_letters(3)
    got = json.loads(k.attributes(url)["RedrivePolicy"])
    expect_equal(got["deadLetterTargetArn"], k.arn(dead), "target")
    expect_equal(int(got["maxReceiveCount"]), 3, "count")
    k.sqs.set_queue_attributes(QueueUrl=url, Attributes={"RedrivePolicy": ""})
    expect("RedrivePolicy" not in k.attributes(url), "RedrivePolicy was not removed")


@check("queues")
def redrive_allow_policy(k):
    """A queue with redrivePermission=denyAll cannot be used as a dead-letter queue."""
    dead = k.queue(RedriveAllowPolicy=json.dumps({"redrivePermission": "denyAll"}))
    policy = json.dumps({"deadLetterTargetArn": k.arn(dead), "maxReceiveCount": 1})
    k.expect_error(lambda: k.queue(RedrivePolicy=policy))
