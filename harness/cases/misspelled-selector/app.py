from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            try:
                http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
            except urllib.error.HTTPError:
                if BROKEN:
                    delete(client, message)
                    conn.execute("insert into failed_jobs (job_id) values (%s) on conflict do nothing", (job,))
                else:
                    conn.execute("insert into failed_jobs (job_id) values (%s) on conflict do nothing", (job,))
                    delete(client, message)
                continue
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": lambda: migrate("create table failed_jobs (job_id text primary key);"), "api": api, "publisher": publisher, "worker": worker})
