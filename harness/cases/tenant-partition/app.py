from kit.workers import *

SCHEMA = """create table tenants (id serial, name text unique);
create table events (tenant int, kind text) partition by list (tenant);"""


def work():
    db = database()
    for job in List():
        db.execute("insert into tenants (name) values (%s) on conflict do nothing", [job.id])
        (tenant,) = db.execute("select id from tenants where name = %s", [job.id]).fetchone()
        if not db.execute("select to_regclass(%s)", [f"events_{tenant}"]).fetchone()[0]:
            db.execute(f"create table events_{tenant} partition of events for values in ({tenant})")
            db.execute(f"insert into events_{tenant} values ({tenant}, 'created')")
        job.ack()


main(globals())
