from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    store = os.environ["STORE"]
    while True:
        for message in receive(client, 1, 1):
            body = json.loads(message["Body"])
            try:
                payload = http("GET", f"{store}/blobs/{body['name']}")  # The extended client does this inside receive.
            except urllib.error.HTTPError as e:
                print("S3 payload missing:", e, flush=True)
                client.change_message_visibility(QueueUrl=QUEUE_URL, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
                continue
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (body["job"],))
            if BROKEN:
                http("DELETE", f"{store}/blobs/{body['name']}")
                delete(client, message)
            else:
                delete(client, message)
                http("DELETE", f"{store}/blobs/{body['name']}")
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
