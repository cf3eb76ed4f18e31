from kit.outbox import *
def worker():
    conn = db()
    read_timeout = 0.5 if BROKEN else 10
    client = boto3.client("sqs", endpoint_url=os.environ["QUEUE_ENDPOINT"], config=Config(connect_timeout=5, read_timeout=read_timeout, retries={"total_max_attempts": 1}))
    delete_client = sqs()
    while True:
        try:
            received = receive(client, 1, 5)
        except BotoCoreError:
            continue
        for message in received:
            job = json.loads(message["Body"])["job"]
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(delete_client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
