from kit.outbox import *
def relay():
    conn, client = db(), sqs()
    while True:
        rows = conn.execute("select o.id, o.job_id, j.name from outbox o join jobs j on j.id = o.job_id where o.state = 'unsent' order by o.id limit 10").fetchall()
        for row, job, name in rows:
            send = lambda: client.send_message(QueueUrl=QUEUE_URL, MessageBody=json.dumps({"job": job, "name": name}))
            if BROKEN:
                sender = threading.Thread(target=send)  # Errors in the thread are ignored.
                sender.start(); sender.join()
            else:
                try:
                    send()
                except (ClientError, BotoCoreError) as e:
                    print("not sent:", e, flush=True)
                    continue
            conn.execute("update outbox set state = 'sent' where id = %s and job_id = %s", (row, job))
        time.sleep(0.05)
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (json.loads(message["Body"])["job"],))
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": relay, "worker": worker})
