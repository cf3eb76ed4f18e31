from kit.outbox import *
EXTRA_SCHEMA = """
create table batches (id text primary key, pending int not null, fired int not null default 0);
create table batch_jobs (job_id text primary key);
insert into batches values ('b1', 3);
"""
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            if BROKEN:
                with conn.transaction():
                    conn.execute("insert into batch_jobs (job_id) values (%s) on conflict do nothing", (job,))
                    left = conn.execute("update batches set pending = pending - 1 where id = 'b1' returning pending").fetchone()[0]
            else:
                with conn.transaction():
                    new = conn.execute("insert into batch_jobs (job_id) values (%s) on conflict do nothing", (job,)).rowcount
                    left = conn.execute("update batches set pending = pending - %s where id = 'b1' returning pending", (new,)).fetchone()[0]
            if left <= 0:
                if BROKEN or conn.execute("update batches set fired = 1 where id = 'b1' and fired = 0").rowcount:
                    http("POST", os.environ["SERVICE_URL"] + "/callbacks", {"batch": "b1"})
            delete(client, message)
main({"migrate": lambda: migrate(EXTRA_SCHEMA), "api": api, "publisher": publisher, "worker": worker})
