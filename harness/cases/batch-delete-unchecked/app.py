from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    while True:
        messages = receive(client, 10, 1)
        for message in messages:
            job = json.loads(message["Body"])["job"]
            done = conn.execute("select 1 from results where job_id = %s", (job,)).fetchone()
            if BROKEN or done is None:
                http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
                conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
        remaining = {str(i): message["ReceiptHandle"] for i, message in enumerate(messages)}
        while remaining:
            entries = [{"Id": i, "ReceiptHandle": receipt} for i, receipt in remaining.items()]
            response = client.delete_message_batch(QueueUrl=QUEUE_URL, Entries=entries)
            remaining = {} if BROKEN else {entry["Id"]: remaining[entry["Id"]] for entry in response.get("Failed", [])}
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
