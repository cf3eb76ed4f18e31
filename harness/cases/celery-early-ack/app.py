from kit.outbox import *
def publish():
    from tasks import charge
    conn = db()
    while True:
        for row, job in conn.execute("select id, job_id from outbox where state = 'unsent' order by id limit 10").fetchall():
            charge.apply_async((job,), countdown=0)
            conn.execute("update outbox set state = 'sent' where id = %s and job_id = %s", (row, job))
        time.sleep(0.02)
main({"migrate": migrate, "api": api, "publisher": publish})
