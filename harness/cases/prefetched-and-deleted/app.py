from kit.outbox import *
def worker():
    conn, client, stop = db(), sqs(), threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    while not stop.is_set():
        messages = receive(client, 10, 1)
        if BROKEN:
            for message in messages:
                delete(client, message)
        for message in messages:
            if stop.is_set():
                break
            job = json.loads(message["Body"])["job"]
            if conn.execute("select 1 from results where job_id = %s", (job,)).fetchone() is None:
                time.sleep(0.5)
                http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
                conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            if not BROKEN:
                delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
