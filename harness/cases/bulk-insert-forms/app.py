from kit.outbox import *
FORM = os.environ.get("FORM", "values")
def store(conn, jobs):
    with conn.transaction():
        if FORM == "unnest":
            conn.execute("insert into results (job_id) select unnest(%s::text[]) on conflict (job_id) do update set job_id = excluded.job_id", (jobs,))
        elif FORM == "values":
            conn.execute("insert into results (job_id) values " + ", ".join(["(%s)"] * len(jobs)) + " on conflict (job_id) do update set job_id = excluded.job_id", jobs)
        elif FORM == "executemany":
            conn.cursor().executemany("insert into results (job_id) values (%s) on conflict (job_id) do update set job_id = excluded.job_id", [(j,) for j in jobs])
        elif FORM == "copy":
            conn.execute("create temp table incoming (job_id text) on commit drop")
            with conn.cursor().copy("copy incoming (job_id) from stdin") as copy:
                for j in jobs: copy.write_row((j,))
            conn.execute("insert into results (job_id) select distinct job_id from incoming on conflict do nothing")
        elif FORM == "json":
            conn.execute("insert into results (job_id) select value from jsonb_array_elements_text(%s::jsonb) on conflict (job_id) do update set job_id = excluded.job_id", (json.dumps(jobs),))
def worker():
    conn, client = db(), sqs()
    while True:
        batch = receive(client, 10, 1)
        if not batch: continue
        jobs = [json.loads(message["Body"])["job"] for message in batch]
        if not BROKEN:
            jobs = sorted(set(jobs))
        try:
            store(conn, jobs)
        except psycopg.Error as e:
            print("failed to insert:", e, flush=True)
            for message in batch:
                client.change_message_visibility(QueueUrl=QUEUE_URL, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
            time.sleep(0.2)
            continue
        client.delete_message_batch(QueueUrl=QUEUE_URL, Entries=[{"Id": str(i), "ReceiptHandle": message["ReceiptHandle"]} for i, message in enumerate(batch)])
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
