from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            done = threading.Event()
            def send_heartbeats():
                while not done.wait(0.3):
                    client.change_message_visibility(QueueUrl=QUEUE_URL, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=10)
            if not BROKEN:
                heartbeat = threading.Thread(target=send_heartbeats); heartbeat.start()
            time.sleep(3)
            http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            if not BROKEN:
                done.set(); heartbeat.join()
            delete(client, message)  # SQS returns 200 even if the message has moved.
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
