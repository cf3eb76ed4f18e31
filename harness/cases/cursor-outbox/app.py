from kit.outbox import *
def publish_by_cursor():
    conn, client, last = db(), sqs(), 0
    while True:
        for row, job in conn.execute("select id, job_id from outbox where id > %s order by id limit 10", (last,)).fetchall():
            client.send_message(QueueUrl=QUEUE_URL, MessageBody=json.dumps({"job": job}))
            conn.execute("update outbox set state = 'sent' where id = %s and job_id = %s", (row, job))
            last = row
        time.sleep(0.02)
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            if conn.execute("select 1 from results where job_id = %s", (job,)).fetchone() is None:
                http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
                conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publish_by_cursor if BROKEN else publisher, "worker": worker})
