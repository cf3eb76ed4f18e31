from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            body = json.loads(message["Body"]); job = body["job"]
            done = conn.execute("select 1 from results where job_id = %s", (job,)).fetchone()
            if BROKEN or done is None:
                try:
                    http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
                except urllib.error.HTTPError:
                    client.send_message(QueueUrl=QUEUE_URL, MessageBody=json.dumps({**body, "tries": body.get("tries", 0) + 1}))
                    delete(client, message)
                    continue
                conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
