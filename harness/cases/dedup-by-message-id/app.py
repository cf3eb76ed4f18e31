from kit.outbox import *
EXTRA_SCHEMA = "create table seen_events (id text primary key);"
def envelope(job, name):
    event = {"id": f"event-{job}", "job": job, "name": name}
    return json.dumps({"Type": "Notification", "MessageId": str(uuid.uuid4()), "TopicArn": "arn:aws:sns:eu-west-1:000000000000:events", "Message": json.dumps(event)})
def topic():
    conn, client = db(), sqs()
    while True:
        for row, job, name in conn.execute("select o.id, o.job_id, j.name from outbox o join jobs j on j.id = o.job_id where o.state = 'unsent' order by o.id limit 10").fetchall():
            client.send_message(QueueUrl=QUEUE_URL, MessageBody=envelope(job, name))
            conn.execute("update outbox set state = 'sent' where id = %s and job_id = %s", (row, job))
        time.sleep(0.02)
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            event = json.loads(json.loads(message["Body"])["Message"])
            dedup_key = message["MessageId"] if BROKEN else event["id"]
            if conn.execute("select 1 from seen_events where id = %s", (dedup_key,)).fetchone() is None:
                http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": event["job"]})
                with conn.transaction():
                    conn.execute("insert into seen_events (id) values (%s)", (dedup_key,))
                    conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (event["job"],))
            delete(client, message)
main({"migrate": lambda: migrate(EXTRA_SCHEMA), "api": api, "publisher": topic, "worker": worker})
