from kit.outbox import *
def handler(conn, messages):
    """Returns a partial batch response that lists the failed messages."""
    failures = []
    for message in messages:
        job = json.loads(message["Body"])["job"]
        try:
            http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
        except urllib.error.HTTPError:
            failures.append({"itemIdentifier": job if BROKEN else message["MessageId"]})
    return {"batchItemFailures": failures}
def worker():
    conn, client = db(), sqs()
    while True:
        messages = receive(client, 10, 1)
        if not messages:
            continue
        failed = {failure["itemIdentifier"] for failure in handler(conn, messages)["batchItemFailures"]}
        done = [message for message in messages if message["MessageId"] not in failed]
        if done:
            client.delete_message_batch(QueueUrl=QUEUE_URL, Entries=[{"Id": str(index), "ReceiptHandle": message["ReceiptHandle"]} for index, message in enumerate(done)])
        for message in messages:
            if message["MessageId"] in failed:
                client.change_message_visibility(QueueUrl=QUEUE_URL, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
