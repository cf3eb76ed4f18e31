from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            if BROKEN or conn.execute("select 1 from results where job_id = %s", (job,)).fetchone() is None:
                time.sleep(3)
                http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
                conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
