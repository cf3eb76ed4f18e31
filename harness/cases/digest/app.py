from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    while True:
        messages = receive(client, 10, 1)
        jobs = [json.loads(message["Body"])["job"] for message in messages]
        if not BROKEN and jobs:
            done = {row[0] for row in conn.execute("select job_id from results where job_id = any(%s)", (jobs,)).fetchall()}
            jobs = [job for job in jobs if job not in done]
        if jobs:
            http("POST", os.environ["SERVICE_URL"] + "/digests", {"jobs": jobs})
            with conn.transaction():
                for job in jobs:
                    conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
        for message in messages:
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
