from kit.workers import *

SCHEMA = "create table sagas (order_id text primary key, state text);"


def work():
    db = database()
    for job in Sqs():
        call = lambda step: partner("/" + step, {"order": job.id}, key=f"{step}-{job.id}")
        db.execute("insert into sagas values (%s, 'begun') on conflict do nothing", [job.id])
        state = db.execute("select state from sagas where order_id = %s", [job.id]).fetchone()[0]
        while state not in ("paid", "cancelled"):
            if state == "begun":
                assert call("reservations") < 300
                new = "reserved"
            elif state == "reserved":
                new = "paid" if call("charges") < 300 else "declined"
            else:
                assert call("releases") < 300
                new = "cancelled"
            db.execute("update sagas set state = %s where order_id = %s and state = %s", [new, job.id, state])
            state = new
        job.ack()


main(globals())
