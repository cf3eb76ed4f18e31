"""Takes orders from an SQS queue and asks a warehouse to ship them.

This worker has a bug: it loses an order if it crashes or gets an error at the wrong moment.
"""
import json
import os
import urllib.request


def main():
    while True:
        for message in sqs("ReceiveMessage", WaitTimeSeconds=20).get("Messages", []):
            sqs("DeleteMessage", ReceiptHandle=message["ReceiptHandle"])
            ship(json.loads(message["Body"]))


def ship(order):
    # Repeating this PUT is harmless, so a retry cannot ship an order twice.
    request("PUT", f"{os.environ['WAREHOUSE_URL']}/shipments/{order['id']}", order, {})


def sqs(action, **parameters):
    """Calls SQS without boto3, so that the demo needs only the standard library."""
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
    parameters["QueueUrl"] = os.environ["QUEUE_URL"]
    return request("POST", os.environ["SQS_URL"], parameters, headers)


def request(method, url, body, headers):
    headers = {"Content-Type": "application/json", **headers}
    prepared = urllib.request.Request(url, json.dumps(body).encode(), headers, method=method)
    ignore_proxy_settings = urllib.request.ProxyHandler({})
    with urllib.request.build_opener(ignore_proxy_settings).open(prepared, timeout=30) as response:
        return json.loads(response.read() or "{}")


main()
