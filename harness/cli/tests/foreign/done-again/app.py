from base import *
def worker():
    c, q = db(), sqs()
    while True:
        for m in receive(q, 1, 1):
            job = json.loads(m["Body"])["job"]
            if BROKEN:
                # Another row each time that the message is delivered.
                c.execute("insert into finished (job_id) values (%s)", (job,))
            else:
                c.execute("update jobs set state = 'done', finished_at = %s where id = %s", (time.time(), job))
            delete(q, m)
def finished():
    migrate("""
        alter table jobs add finished_at double precision;
        create table finished (id bigserial primary key, job_id text not null);
    """)
main({"migrate": finished, "api": api, "publisher": publisher, "worker": worker})
