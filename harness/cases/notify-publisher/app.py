from kit.outbox import *
def submit_and_notify(key, name):
    with db() as conn, conn.transaction():
        job = str(uuid.uuid4())
        conn.execute("insert into jobs (id, key, name) values (%s, %s, %s)", (job, key, name))
        row = conn.execute("insert into outbox (job_id) values (%s) returning id", (job,)).fetchone()[0]
        conn.execute("select pg_notify('outbox', %s)", (str(row),))
        return job
def publish_on_notify():
    client, first = sqs(), True
    def send(conn, where, *values):
        for row, job in conn.execute("select id, job_id from outbox where state = 'unsent' " + where, values).fetchall():
            client.send_message(QueueUrl=QUEUE_URL, MessageBody=json.dumps({"job": job}))
            conn.execute("update outbox set state = 'sent' where id = %s and job_id = %s", (row, job))
    while True:
        try:
            conn, query_conn = db(), db()
            conn.execute("listen outbox")
            if first or not BROKEN:
                send(query_conn, "order by id")
            first = False
            for n in conn.notifies():
                send(query_conn, "and id = %s", int(n.payload))
        except psycopg.Error as e:
            print("listening again:", e, flush=True); time.sleep(0.1)
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": migrate, "api": lambda: api(submit_and_notify), "publisher": publish_on_notify, "worker": worker})
