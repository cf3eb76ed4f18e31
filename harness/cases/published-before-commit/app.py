from kit.outbox import *
def submit_and_send(key, name):
    with db() as conn, conn.transaction():
        job = str(uuid.uuid4())
        conn.execute("insert into jobs (id, key, name) values (%s, %s, %s)", (job, key, name))
        sqs().send_message(QueueUrl=QUEUE_URL, MessageBody=json.dumps({"job": job, "name": name}))
    return job
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            found = conn.execute("select name from jobs where id = %s", (job,)).fetchone()
            if found is None:
                if BROKEN:
                    delete(client, message)  # Treats the missing row as a deleted job.
                continue  # The fixed variant waits for redelivery.
            http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": migrate, "api": lambda: api(submit_and_send), "worker": worker})
