from kit.outbox import *
def handle(conn, job):
    http("POST", os.environ["SERVICE_URL"] + "/mails", {"job": job})
    conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            if BROKEN:
                try:
                    handle(conn, job)
                except urllib.error.HTTPError as e:
                    print("mail service:", e, flush=True)
                finally:
                    delete(client, message)
                continue
            try:
                handle(conn, job)
            except urllib.error.HTTPError as e:
                print("mail service:", e, flush=True)
                client.change_message_visibility(QueueUrl=QUEUE_URL, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=1)
                continue
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
