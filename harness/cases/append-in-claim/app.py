from kit.workers import *

SCHEMA = "create table jobs (id bigserial primary key, body jsonb, state text default 'new');"
CLAIM = """with job as (delete from jobs where id = (select id from jobs where state = 'new'
limit 1 for update skip locked) returning id, body) select * from job"""


def work():
    db = database()
    while True:
        with db.transaction():
            if job := db.execute(CLAIM).fetchone():
                with open(os.environ["SCRATCH"] + "/export", "a") as export:
                    print(job[1]["id"], file=export)
        time.sleep(0.3)


main(globals())
