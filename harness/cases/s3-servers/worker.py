"""Copies an object from `prepare`, and reads one from the bucket's directory."""
import json, os
import boto3

s3, sqs = boto3.client("s3"), boto3.client("sqs")
url = sqs.get_queue_url(QueueName="jobs")["QueueUrl"]
while True:
    for message in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1).get("Messages", []):
        s3.head_object(Bucket="inputs", Key="copy.feature")
        s3.copy_object(Bucket="trial", Key="copies/" + json.loads(message["Body"])["id"], CopySource="trial/top")
        if os.environ.get("TAG"):
            s3.put_object_tagging(Bucket="trial", Key="top", Tagging={"TagSet": []})
        sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
