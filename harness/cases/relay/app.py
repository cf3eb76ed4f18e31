from kit.outbox import *
def worker():  # Relays messages from `jobs` to `second`.
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            send = lambda: client.send_message(QueueUrl=os.environ["SECOND"], MessageBody=message["Body"])
            if BROKEN:
                delete(client, message); send()
            else:
                send(); delete(client, message)
def finisher():
    conn, client = db(), sqs()
    while True:
        for message in client.receive_message(QueueUrl=os.environ["SECOND"], WaitTimeSeconds=1).get("Messages", []):
            job = json.loads(message["Body"])["job"]
            with conn.transaction():
                conn.execute("select 1 from jobs where id = %s for update", (job,))
                if conn.execute("select 1 from results where job_id = %s", (job,)).fetchone() is None:
                    http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
                    conn.execute("insert into results (job_id) values (%s)", (job,))
            client.delete_message(QueueUrl=os.environ["SECOND"], ReceiptHandle=message["ReceiptHandle"])
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker, "finisher": finisher})
