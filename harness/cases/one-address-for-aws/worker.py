import json
import os
from urllib.request import urlopen

import boto3

sqs, s3, sns = (boto3.client(name, endpoint_url="http://127.0.0.1:4566") for name in ["sqs", "s3", "sns"])
s3.create_bucket(Bucket="labels")
topic = sns.create_topic(Name=os.environ["TOPIC"])["TopicArn"]
queue = sqs.get_queue_url(QueueName="orders")["QueueUrl"]
while True:
    for message in sqs.receive_message(QueueUrl=queue, WaitTimeSeconds=5).get("Messages", []):
        order = json.loads(message["Body"])["id"]
        label = {"Bucket": "labels", "Key": order}
        s3.put_object(Body=order, **label)
        assert urlopen(s3.generate_presigned_url("get_object", label)).read().decode() == order
        fifo = {"MessageGroupId": "all", "MessageDeduplicationId": order} if topic.endswith(".fifo") else {}
        assert sns.publish(TopicArn=topic, Message=json.dumps({"order": order}), **fifo)["MessageId"]
        sqs.delete_message(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])
