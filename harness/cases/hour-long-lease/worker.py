"""Jobs in a table. A sweeper gives back a job whose lease of one hour has expired."""
import os, sys, threading, time, urllib.request

import psycopg2

SCHEMA = """
create table jobs (id text primary key, state text not null default 'new', leased_until timestamptz);
create table workers (id int primary key, seen timestamptz not null);
create table evictions (worker int not null);
"""


def connect():
    connection = psycopg2.connect(os.environ["DATABASE_URL"])
    connection.autocommit = True
    return connection.cursor()


def beat():
    """A live worker is evicted if this is late by more than its period."""
    sql = connect()
    while True:
        sql.execute("insert into workers values (1, now()) on conflict (id) do update set seen = now()")
        time.sleep(3)


def work():
    threading.Thread(target=beat, daemon=True).start()
    sql, swept = connect(), time.monotonic()
    while True:
        if time.monotonic() - swept > 30:
            swept = time.monotonic()
            sql.execute("insert into evictions select id from workers where seen < now() - interval '6 s'")
            if not os.environ.get("NO_SWEEPER"):
                sql.execute("update jobs set state = 'new' where state = 'running' and leased_until < now()")
        sql.execute("""update jobs set state = 'running', leased_until = now() + interval '1 hour'
                       where id = (select id from jobs where state = 'new' limit 1) returning id""")
        if job := sql.fetchone():
            url = f"{os.environ['SHOP_URL']}/orders/{job[0]}"
            urllib.request.urlopen(urllib.request.Request(url, b"paid", method="PUT"))
            sql.execute("update jobs set state = 'done', leased_until = null where id = %s", job)
        else:
            time.sleep(0.2)


if sys.argv[1] == "work":
    work()
elif sys.argv[1] == "prepare":
    connect().execute(SCHEMA)
else:
    connect().execute("insert into jobs (id) values (%s)", sys.argv[2:])
