from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    pause = 0
    while True:
        try:
            received = receive(client, 1, 1)
            pause = 0
        except (ClientError, BotoCoreError) as e:
            if not BROKEN:
                pause = min(2, pause * 2 or 0.2); time.sleep(pause)
            continue
        for message in received:
            job = json.loads(message["Body"])["job"]
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
