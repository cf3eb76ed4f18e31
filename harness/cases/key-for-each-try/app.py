from kit.outbox import *
def deliver(job):
    key = job if not BROKEN else None
    for pause in (0.1, 0.2, 0.4):
        try:
            return http("POST", os.environ["SERVICE_URL"] + "/hooks", {"event": "done", "job": job}, {"Idempotency-Key": key or str(uuid.uuid4())})
        except OSError as e:  # Includes HTTPError and timeouts.
            print("retrying:", e, flush=True)
            time.sleep(pause)
    raise RuntimeError("too many retries")
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            deliver(job)
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
