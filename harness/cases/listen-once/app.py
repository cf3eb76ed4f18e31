from kit.workers import *

SCHEMA = """
create table jobs (id bigserial primary key, body jsonb, state text not null default 'new');
create function wake() returns trigger language plpgsql as $$ begin notify jobs; return null; end $$;
create trigger wake after insert on jobs execute function wake();
"""


def work():
    import psycopg

    db = database()
    db.execute("listen jobs")
    while True:
        try:
            if db.closed:
                db = database()
            while True:
                db.execute("update jobs set state = 'done' where state = 'new' returning id")
                while not list(db.notifies(timeout=0.5, stop_after=1)):
                    db.execute("select 1")
        except psycopg.OperationalError:
            db.close()
            time.sleep(2)


main(globals())
