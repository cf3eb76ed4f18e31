"""Uploads an invoice for each order in an SQS queue."""
import json, os, uuid

import boto3


def work():
    s3, sqs = boto3.client("s3"), boto3.client("sqs")
    url = sqs.get_queue_url(QueueName="orders")["QueueUrl"]
    while True:
        for message in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1).get("Messages", []):
            order = json.loads(message["Body"])["id"]
            name = uuid.uuid4() if os.environ.get("RANDOM_KEYS") else order
            s3.put_object(Bucket="invoices", Key=f"{name}.txt", Body=f"Invoice for {order}\n".encode())
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


if __name__ == "__main__":
    work()
