from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            if BROKEN:
                # Inserts another row on every delivery.
                conn.execute("insert into finished (job_id) values (%s)", (job,))
            else:
                conn.execute("update jobs set state = 'done', finished_at = %s where id = %s", (time.time(), job))
            delete(client, message)
def migrate_finished():
    migrate("""
        alter table jobs add finished_at double precision;
        create table finished (id bigserial primary key, job_id text not null);
    """)
main({"migrate": migrate_finished, "api": api, "publisher": publisher, "worker": worker})
