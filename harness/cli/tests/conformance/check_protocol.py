"""Invalid requests, headers and the legacy query protocol."""

import json
import xml.etree.ElementTree as xml
from urllib.parse import urlencode

from kit import check, expect, expect_equal

NAMESPACE = "{http://queue.amazonaws.com/doc/2012-11-05/}"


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


def query_request(k, **parameters):
    status, _, body = k.raw(
        None,
        urlencode(parameters),
        {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"},
    )
    return status, xml.fromstring(body)


@check("query protocol")
def query_protocol_round_trip(k):
    """Create, send, receive and delete work over the query protocol."""
    name = k.name()
    status, reply = query_request(
        k,
        Action="CreateQueue",
        QueueName=name,
        **{"Attribute.1.Name": "DelaySeconds", "Attribute.1.Value": "0"},
    )
    expect_equal(status, 200, "status")
    url = reply.find(f".//{NAMESPACE}QueueUrl").text
    k.created.append(url)
    status, reply = query_request(
        k,
        Action="SendMessage",
        QueueUrl=url,
        MessageBody="a<b&ü",
        **{
            "MessageAttribute.1.Name": "kind",
            "MessageAttribute.1.Value.DataType": "String",
            "MessageAttribute.1.Value.StringValue": "x",
        },
    )
    expect_equal(status, 200, "status")
    sent = reply.find(f".//{NAMESPACE}MessageId").text
    status, reply = query_request(
        k,
        Action="ReceiveMessage",
        QueueUrl=url,
        MaxNumberOfMessages="10",
        **{"AttributeName.1": "All", "MessageAttributeName.1": "All"},
    )
    expect_equal(status, 200, "status")
    message = reply.find(f".//{NAMESPACE}Message")
    expect_equal(message.find(f"{NAMESPACE}MessageId").text, sent, "id")
    expect_equal(message.find(f"{NAMESPACE}Body").text, "a<b&ü", "body")
    expect_equal(
        message.find(f"{NAMESPACE}MessageAttribute/{NAMESPACE}Name").text, "kind", "attribute"
    )
    handle = message.find(f"{NAMESPACE}ReceiptHandle").text
    status, _ = query_request(k, Action="DeleteMessage", QueueUrl=url, ReceiptHandle=handle)
    expect_equal(status, 200, "status")
    expect_equal(k.counts(url), (0, 0, 0), "counts")


@check("query protocol")
def query_protocol_batch(k):
    """A query protocol batch reports success or failure for each entry."""
    url = k.queue()
    status, reply = query_request(
        k,
        Action="SendMessageBatch",
        QueueUrl=url,
        **{
            "SendMessageBatchRequestEntry.1.Id": "a",
            "SendMessageBatchRequestEntry.1.MessageBody": "x",
            "SendMessageBatchRequestEntry.2.Id": "b",
            "SendMessageBatchRequestEntry.2.MessageBody": "y",
            "SendMessageBatchRequestEntry.2.DelaySeconds": "901",
        },
    )
    expect_equal(status, 200, "status")
    ids = [
        e.find(f"{NAMESPACE}Id").text for e in reply.iter(f"{NAMESPACE}SendMessageBatchResultEntry")
    ]
    expect_equal(ids, ["a"], "successful")
    ids = [e.find(f"{NAMESPACE}Id").text for e in reply.iter(f"{NAMESPACE}BatchResultErrorEntry")]
    expect_equal(ids, ["b"], "failed")


@check("query protocol")
def query_protocol_errors(k):
    """An error is XML with a type, a code and a message."""
    status, reply = query_request(k, Action="GetQueueUrl", QueueName=k.name("missing"))
    expect_equal(status, 400, "status")
    code = [e.text for e in reply.iter() if e.tag.rsplit("}", 1)[-1] == "Code"]
    expect_equal(code, ["AWS.SimpleQueueService.NonExistentQueue"], "code")
