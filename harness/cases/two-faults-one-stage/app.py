from kit.outbox import *
def worker():
    client = sqs()
    while True:
        for message in receive(client, 1, 1):
            try:
                handle(client, message)
            except (psycopg.Error, OSError) as e:
                print("failed:", e, flush=True)
def handle(client, message):
    job = json.loads(message["Body"])["job"]
    with db() as lock:
        if not lock.execute("select pg_try_advisory_lock(hashtext(%s))", (job,)).fetchone()[0]:
            return  # Another worker holds the lock.
        with db() as conn:
            if conn.execute("select 1 from results where job_id = %s", (job,)).fetchone():
                return delete(client, message)
        announce("processing", message["MessageId"])
        if BROKEN:
            http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
        else:
            with db() as conn:
                # Only the worker that inserts the intent makes the charge.
                if conn.execute("insert into intents (job_id) values (%s) on conflict do nothing", (job,)).rowcount == 0:
                    raise OSError("another worker already started the charge")
            http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
        with db() as conn:
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
    delete(client, message)
main({"migrate": lambda: migrate("create table intents (job_id text primary key);"), "api": api, "publisher": publisher, "worker": worker})
