import json, os
from urllib.request import Request, urlopen
from external import free_port, passes, refuses, serve, wait_for


def send(url, call):
    action, *members = call.split()
    if action == "DELETE":
        return urlopen(Request(url + members[0], method=action))
    body = json.dumps(dict(member.split("=", 1) for member in members)).encode()
    headers = {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"}
    return json.loads(urlopen(Request(url, body, headers)).read() or "{}")


if __name__ == "__main__":
    port = free_port()
    serve([os.environ["REHEARSE"], "serve", "queue", "--port", str(port)])
    url = f"http://127.0.0.1:{port}"
    theirs = wait_for(lambda: send(url, "CreateQueue QueueName=orders"))["QueueUrl"]
    send(url, f"SendMessage QueueUrl={theirs} MessageBody=kept")
    server = {"protocol": "sqs", "url": url, "queues": {"orders": {}}}

    refuses(server, {
        f"DeleteQueue QueueUrl={theirs}?a=/b": "DeleteQueue names the queue",
        f"PurgeQueue QueueUrl={theirs}?a=/b": "PurgeQueue names",
        "DELETE /bucket": "bucket` is not an SQS action",
    })
    # The real URL and the bare name lead to the rehearsal's queue of that name.
    for queue in theirs, "orders":
        passes(server, prepare=[f"PurgeQueue QueueUrl={queue}"], job=[f"GetQueueAttributes QueueUrl={queue}"])
    assert send(url, "ListQueues")["QueueUrls"] == [theirs]
    assert send(url, f"ReceiveMessage QueueUrl={theirs}")["Messages"][0]["Body"] == "kept"
