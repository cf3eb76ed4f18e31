"""Redrive and message move tasks."""

import time

from kit import check, expect, expect_equal


def receive_and_release(k, url, times):
    """Receives the only message `times` times, making it visible again each time."""
    for _ in range(times):
        k.receive_one(url, VisibilityTimeout=0)


@check("dead letters", core=True)
def moves_after_max_receive_count(k):
    """After maxReceiveCount receives, the next receive moves the message to the dead-letter queue."""
    url, dead = k.with_dead_letters(2)
    k.send(url)
    receive_and_release(k, url, 2)
    expect_equal(k.counts(dead)[0], 0, "dead letters before")
    expect_equal(k.receive(url), [], "messages in the next receive")
    expect_equal(k.counts(dead)[0], 1, "dead letters after")
    expect_equal(k.counts(url), (0, 0, 0), "source queue counts")


@check("dead letters", core=True)
def dead_letter_is_unchanged(k):
    """A dead letter keeps its ID, body, attributes and sent timestamp."""
    url, dead = k.with_dead_letters(1)
    value = {"a": {"DataType": "Number", "StringValue": "7"}}
    sent = k.send(url, "the body", MessageAttributes=value)
    first = k.receive_one(url, AttributeNames=["All"], VisibilityTimeout=0)
    time.sleep(0.05)
    k.receive(url)
    letter = k.receive_one(dead, AttributeNames=["All"], MessageAttributeNames=["All"])
    expect_equal(letter["MessageId"], sent["MessageId"], "id")
    expect_equal(letter["Body"], "the body", "body")
    expect_equal(letter.get("MessageAttributes"), value, "attributes")
    expect_equal(
        letter["Attributes"]["SentTimestamp"], first["Attributes"]["SentTimestamp"], "sent time"
    )


@check("dead letters")
def dead_letter_has_source_arn(k):
    """DeadLetterQueueSourceArn is set."""
    url, dead = k.with_dead_letters(1)
    k.send(url)
    receive_and_release(k, url, 1)
    k.receive(url)
    letter = k.receive_one(dead, AttributeNames=["DeadLetterQueueSourceArn"])
    expect_equal(letter.get("Attributes", {}).get("DeadLetterQueueSourceArn"), k.arn(url), "source")


@check("dead letters", core=True)
def dead_letter_does_not_block_queue(k):
    """The receive that moves a dead letter still delivers other messages."""
    url, dead = k.with_dead_letters(1)
    k.send(url, "poison")
    receive_and_release(k, url, 1)
    k.send(url, "good")
    expect_equal([m["Body"] for m in k.receive(url)], ["good"], "bodies")
    expect_equal(k.counts(dead)[0], 1, "dead letters")


@check("dead letters")
def timed_out_receive_counts(k):
    """A receive counts toward maxReceiveCount when its visibility timeout expires."""
    url, dead = k.with_dead_letters(1)
    k.send(url)
    k.receive_one(url, VisibilityTimeout=1)
    time.sleep(1.1)
    expect_equal(k.receive(url), [], "messages")
    expect_equal(k.counts(dead)[0], 1, "dead letters")


@check("dead letters")
def lists_source_queues(k):
    """ListDeadLetterSourceQueues lists the source queues and supports pagination."""
    first, dead = k.with_dead_letters(3)
    policy = k.attributes(first)["RedrivePolicy"]
    urls = sorted([first, k.queue(RedrivePolicy=policy), k.queue(RedrivePolicy=policy)])
    got = k.sqs.list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"]
    expect_equal(sorted(got), urls, "URLs")
    page = k.sqs.list_dead_letter_source_queues(QueueUrl=dead, MaxResults=2)
    rest = k.sqs.list_dead_letter_source_queues(
        QueueUrl=dead, MaxResults=2, NextToken=page["NextToken"]
    )
    expect_equal(sorted(page["queueUrls"] + rest["queueUrls"]), urls, "URLs on all pages")


def make_dead_letters(k, url, count):
    for n in range(count):
        k.send(url, str(n))
    k.receive(url, VisibilityTimeout=0)
    expect_equal(k.receive(url), [], "messages")


@check("move tasks")
def moves_to_source_queue(k):
    """A move task without a destination returns dead letters to their source queue."""
    url, dead = k.with_dead_letters(1)
    make_dead_letters(k, url, 3)
    k.sqs.start_message_move_task(SourceArn=k.arn(dead))
    deadline = time.monotonic() + 5
    while k.counts(url)[0] < 3 and time.monotonic() < deadline:
        time.sleep(0.1)
    expect_equal(sorted(m["Body"] for m in k.receive(url)), ["0", "1", "2"], "bodies")
    expect_equal(k.counts(dead), (0, 0, 0), "dead-letter queue counts")


@check("move tasks")
def moves_to_destination(k):
    """A move task with a destination moves dead letters to that queue."""
    url, dead = k.with_dead_letters(1)
    other = k.queue()
    make_dead_letters(k, url, 2)
    k.sqs.start_message_move_task(SourceArn=k.arn(dead), DestinationArn=k.arn(other))
    deadline = time.monotonic() + 5
    while k.counts(other)[0] < 2 and time.monotonic() < deadline:
        time.sleep(0.1)
    expect_equal(k.counts(other)[0], 2, "messages")


@check("move tasks")
def lists_move_tasks(k):
    """ListMessageMoveTasks reports the result of a task."""
    url, dead = k.with_dead_letters(1)
    make_dead_letters(k, url, 2)
    arn = k.arn(dead)
    k.sqs.start_message_move_task(SourceArn=arn)
    deadline = time.monotonic() + 5
    while True:
        task = k.sqs.list_message_move_tasks(SourceArn=arn)["Results"][0]
        if task["Status"] != "RUNNING" or time.monotonic() > deadline:
            break
        time.sleep(0.1)
    expect_equal(task["Status"], "COMPLETED", "status")
    expect_equal(task["ApproximateNumberOfMessagesMoved"], 2, "moved")
    expect_equal(task["SourceArn"], arn, "source")
    expect("TaskHandle" not in task, "a finished task has a handle")


@check("move tasks")
def cancels_running_move_task(k):
    """A running task can be canceled. A second task is rejected while it runs."""
    url, dead = k.with_dead_letters(1)
    make_dead_letters(k, url, 5)
    arn = k.arn(dead)
    handle = k.sqs.start_message_move_task(SourceArn=arn, MaxNumberOfMessagesPerSecond=1)[
        "TaskHandle"
    ]
    k.expect_error(lambda: k.sqs.start_message_move_task(SourceArn=arn))
    k.sqs.cancel_message_move_task(TaskHandle=handle)
    time.sleep(1.2)
    expect(k.counts(dead)[0] >= 3, "the task kept running after it was canceled")
    k.expect_error(
        lambda: k.sqs.cancel_message_move_task(TaskHandle="garbage"), "ResourceNotFoundException"
    )


@check("move tasks")
def move_task_requires_dead_letter_queue(k):
    """A move task is rejected if its source is missing or is not a dead-letter queue."""
    arn = k.arn(k.queue())
    k.expect_error(lambda: k.sqs.start_message_move_task(SourceArn=arn), "InvalidParameterValue")
    k.expect_error(
        lambda: k.sqs.start_message_move_task(SourceArn=arn + "-missing"),
        "ResourceNotFoundException",
    )
