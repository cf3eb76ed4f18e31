"""Invalid requests and headers."""

import json

from kit import check, expect, expect_equal


@check("protocol")
def unknown_action(k):
    """An unknown action is a client error."""
    status, _, body = k.raw("MakeCoffee", "{}")
    expect(400 <= status < 500, f"status {status}: {body[:80]}")


@check("protocol")
def malformed_json(k):
    """Malformed JSON returns a client error in the AWS format."""
    for bad in ("{", "nonsense", '{"QueueName": "\\ud800"}', "[" * 100000):
        status, _, body = k.raw("CreateQueue", bad)
        expect_equal(status, 400, f"status for {bad[:20]}")
        expect("__type" in json.loads(body), body[:80])


@check("protocol")
def wrong_types(k):
    """A parameter of the wrong type returns a client error in the AWS format."""
    url = k.queue()
    for action, request in (
        ("CreateQueue", {"QueueName": 5}),
        ("ReceiveMessage", {"QueueUrl": url, "MaxNumberOfMessages": "many"}),
        ("SendMessage", {"QueueUrl": url, "MessageBody": {"a": 1}}),
        ("SendMessageBatch", {"QueueUrl": url, "Entries": "none"}),
    ):
        status, _, body = k.raw(action, json.dumps(request))
        expect_equal(status, 400, f"status of {action}")
        expect("__type" in json.loads(body), body[:80])


@check("protocol")
def missing_parameters(k):
    """A missing parameter is a client error."""
    url = k.queue()
    for action, request in (
        ("CreateQueue", {}),
        ("SendMessage", {"QueueUrl": url}),
        ("SendMessage", {"MessageBody": "x"}),
        ("ReceiveMessage", {}),
        ("DeleteMessage", {"QueueUrl": url}),
        ("ChangeMessageVisibility", {"QueueUrl": url, "ReceiptHandle": "x"}),
        ("TagQueue", {"QueueUrl": url}),
    ):
        status, _, body = k.raw(action, json.dumps(request))
        expect_equal(status, 400, f"status of {action} {request}")


@check("protocol")
def errors_carry_both_codes(k):
    """An error has its type in __type and its legacy code in x-amzn-query-error."""
    status, headers, body = k.raw("GetQueueUrl", json.dumps({"QueueName": k.name("missing")}))
    expect_equal(status, 400, "status")
    expect_equal(json.loads(body)["__type"].rsplit("#", 1)[-1], "QueueDoesNotExist", "error type")
    expect_equal(
        headers.get("x-amzn-query-error"),
        "AWS.SimpleQueueService.NonExistentQueue;Sender",
        "header",
    )


@check("protocol")
def request_ids(k):
    """Every response has a unique request ID."""
    ids = {k.raw("ListQueues", "{}")[1].get("x-amzn-requestid") for _ in range(3)}
    expect(None not in ids and len(ids) == 3, f"ids {ids}")


@check("protocol")
def modeled_exceptions(k):
    """boto3 raises its own exception class for a missing queue."""
    try:
        k.sqs.get_queue_url(QueueName=k.name("missing"))
    except k.sqs.exceptions.QueueDoesNotExist:
        return
    expect(False, "expected QueueDoesNotExist")
