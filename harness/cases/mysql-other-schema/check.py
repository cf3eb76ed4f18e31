import getpass, os, subprocess
from pathlib import Path
from urllib.parse import urlparse
import pymysql
from external import crash, expect, free_port, passes, refuses, serve, wait_for


def send(url, sql):
    url = urlparse(url)
    login = {"user": url.username, "password": url.password or "", "database": url.path[1:] or None}
    with pymysql.connect(host=url.hostname, port=url.port, autocommit=True, **login) as connection:
        cursor = connection.cursor()
        cursor.execute(sql)
        return cursor.fetchall()


if __name__ == "__main__":
    # A server deletes the temporary files of any other that has the same directory.
    os.mkdir("tmp")
    options = ["--no-defaults", f"--datadir={os.getcwd()}/data", f"--tmpdir={os.getcwd()}/tmp", "--innodb-log-file-size=8M"]
    subprocess.run(["/usr/bin/mariadb-install-db", *options, "--auth-root-authentication-method=normal"], check=True, capture_output=True)
    port = free_port()
    serve(["/usr/sbin/mariadbd", *options, f"--user={getpass.getuser()}", f"--port={port}", "--bind-address=127.0.0.1", "--socket=socket"])
    url = f"mysql://root@127.0.0.1:{port}"
    wait_for(lambda: send(url, "create database shop"))
    send(url, "create table shop.accounts as select 1000 as balance")
    names = lambda: [send(url, "show databases"), send(url, "select user from mysql.user order by 1")]
    before = names()
    server = {"protocol": "mysql", "url": url}

    crash(server)
    assert names() != before
    manifest = Path("rehearsal.yaml")
    manifest.write_text(manifest.read_text().replace("23917", str(port)))
    run = subprocess.Popen([os.environ["REHEARSE"], "explore"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    expect(3, run, ["UPDATE command denied", "on an external server"])
    refuses(server, {
        "execute immediate concat('delete from sh', 'op.accounts')": "DELETE command denied",
        "drop database shop": "to database 'shop'",
        "create user more": "CREATE USER",
        "set global max_connections = 99": "CONNECTION ADMIN",
    })
    migration = ["create table orders (id int primary key, n int)", "create trigger t before insert on orders for each row set new.n = 1"]
    passes(server, prepare=migration, job=["insert ignore into orders (id) values (1)"])
    assert names() == before
    assert send(url, "select * from shop.accounts") == ((1000,),)
