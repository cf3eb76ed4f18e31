"""Charges each order, and then asks for it to be shipped."""
import json, os, signal, sys, time, urllib.error, urllib.request, uuid

ORDERS, SHIPPING = os.environ["ORDERS"], os.environ["SHIPPING"]
BUG = os.environ["BUG"]
stopping = []
signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))


def post(url, body, headers, timeout):
    request = urllib.request.Request(url, json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=timeout) as reply:
        return json.loads(reply.read() or "{}")


def sqs(action, **arguments):
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
    return post(os.environ["SQS"], arguments, headers, 30)


def pay(order):
    key = str(uuid.uuid4()) if BUG == "new-key" else order["id"]
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {os.environ['API_TOKEN']}"}
    if BUG != "no-key":
        headers["Idempotency-Key"] = key
    body = {"order": order["id"], "amount": order["amount"]}
    charge = post(os.environ["PROVIDER"] + "/charges", body, headers, float(os.environ["TIMEOUT"]))
    sqs("SendMessage", QueueUrl=SHIPPING, MessageBody=json.dumps({"order": order["id"], "charge": charge["id"]}))
    print(f"paid {order['id']}", flush=True)


def handle(message):
    receipt = {"QueueUrl": ORDERS, "ReceiptHandle": message["ReceiptHandle"]}
    try:
        pay(json.loads(message["Body"]))
    except (OSError, ValueError, KeyError) as error:
        if BUG == "exit":
            raise SystemExit(3)
        is_reply = isinstance(error, urllib.error.HTTPError)
        print(f"cannot pay: {error!r}", error.read().decode() if is_reply else "", file=sys.stderr, flush=True)
        wait = error.headers.get("Retry-After", 0) if is_reply and BUG != "impatient" else 0
        sqs("ChangeMessageVisibility", **receipt, VisibilityTimeout=int(wait))
    else:
        sqs("DeleteMessage", **receipt)


while not stopping:
    try:
        for message in sqs("ReceiveMessage", QueueUrl=ORDERS, WaitTimeSeconds=1).get("Messages", []):
            handle(message)
    except OSError as error:
        print(f"the queue failed: {error!r}", file=sys.stderr, flush=True)
        time.sleep(0.1)
print("stopped", flush=True)
