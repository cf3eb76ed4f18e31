import atexit, contextlib, glob, os, shutil, signal, subprocess, tempfile
import psycopg2
from external import crash, expect, free_port, passes, refuses, serve, start, wait_for


def send(url, call):
    options, _, sql = call.rpartition("|")
    with contextlib.closing(psycopg2.connect(f"{url}?{options}")) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(sql)
        return cursor.description and cursor.fetchall()


if __name__ == "__main__":
    programs = max(glob.glob("/usr/lib/postgresql/*/bin"))
    home = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, home)
    options = {"cwd": home}
    if os.geteuid() == 0:
        options["user"] = "nobody"
        shutil.chown(home, "nobody")
    subprocess.run([f"{programs}/initdb", *"-N -U admin -A trust --locale=C data".split()], check=True, **options)
    port = free_port()
    serve([f"{programs}/postgres", *f"-D data -F -h 127.0.0.1 -p {port} -k {home}".split()], signal.SIGINT, **options)
    url = f"postgres://admin@127.0.0.1:{port}/postgres"
    wait_for(lambda: send(url, "create database shop"))
    send(url, "dbname=shop|create table accounts as select 1000; grant all on accounts to public")
    send(url, "create user hosted createdb createrole; create user weak createdb")
    names = "select datname from pg_database union all select rolname from pg_roles order by 1"
    before = send(url, names)
    server = {"protocol": "postgres", "url": url}

    crash(server)
    assert send(url, names) != before
    refuses(server, {
        "dbname=shop|delete from accounts": "database `shop`",
        "user=admin|drop database shop": "user `admin`",
        "drop database shop": "owner of database shop",
        "create database more": "create database",
        "copy (select 1) to program 'true'": "external program",
        "alter system set work_mem = 999": "work_mem",
        "create extension pageinspect": "pageinspect",
    })
    migration = ["create extension pgcrypto", "create table orders (id serial primary key)"]
    job = ["insert into orders values (1) on conflict do nothing"]
    passes({**server, "url": url.replace("admin", "hosted")}, prepare=migration, job=job)
    migration.append("create extension if not exists pageinspect")
    passes({**server, "extensions": ["pageinspect"]}, prepare=migration, job=job)
    expect(3, start({**server, "url": url.replace("admin", "weak")}), ["CREATEROLE"])
    assert send(url, names) == before
    assert send(url, "dbname=shop|table accounts") == [(1000,)]
