from kit.outbox import *
EXTRA_SCHEMA = "create table keys (key text primary key, job_id text not null);"
def submit_with_key(key, name):
    with db() as conn:
        job = str(uuid.uuid4())
        def claim():
            return conn.execute("insert into keys (key, job_id) values (%s, %s) on conflict do nothing returning key", (key, job)).fetchone()
        def create_job():
            conn.execute("insert into jobs (id, key, name) values (%s, %s, %s)", (job, key, name))
            conn.execute("insert into outbox (job_id) values (%s)", (job,))
        if BROKEN:
            if claim() is None:
                return conn.execute("select job_id from keys where key = %s", (key,)).fetchone()[0]
            with conn.transaction():
                create_job()
            return job
        with conn.transaction():
            if claim() is None:
                return conn.execute("select job_id from keys where key = %s", (key,)).fetchone()[0]
            create_job()
        return job
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (json.loads(message["Body"])["job"],))
            delete(client, message)
main({"migrate": lambda: migrate(EXTRA_SCHEMA), "api": lambda: api(submit_with_key), "publisher": publisher, "worker": worker})
