from kit import outbox
from kit.outbox import *

def find_queue():
    """Looks up the queue as libraries do: by creating it, by name and by listing."""
    client = sqs()
    url = client.create_queue(QueueName="jobs", Attributes={"VisibilityTimeout": "2"})["QueueUrl"]
    assert url.endswith("/jobs"), url
    assert client.get_queue_url(QueueName="jobs")["QueueUrl"] == url
    assert client.list_queues(QueueNamePrefix="job")["QueueUrls"] == [url]
    assert client.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"].endswith(":jobs")
    outbox.QUEUE_URL = url

def process_batch(url, conn, client):
    for message in client.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=1).get("Messages", []):
        job = json.loads(message["Body"])["job"]
        http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
        conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
        client.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

def publish():
    find_queue()
    publisher()

def worker():
    find_queue()
    conn, client = db(), sqs()
    if BROKEN:
        other = client.create_queue(QueueName="retries")["QueueUrl"]
        client.send_message(QueueUrl=other, MessageBody="{}")
        received = []
        while not received:
            received = client.receive_message(QueueUrl=other, WaitTimeSeconds=1).get("Messages", [])
        client.delete_message(QueueUrl=other, ReceiptHandle=received[0]["ReceiptHandle"])
    while True:
        process_batch(outbox.QUEUE_URL, conn, client)

main({"migrate": migrate, "api": api, "publisher": publish, "worker": worker})
