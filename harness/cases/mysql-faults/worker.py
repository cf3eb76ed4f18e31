"""Credits an account for each job, in one transaction that is safe only if every table is InnoDB's."""
import os, sys, time
import pymysql

db = pymysql.connect(host="db", user="shop", password="own", database="shop")
cursor = db.cursor()
if "migrate" in sys.argv:
    cursor.execute("create table jobs (id int auto_increment primary key, body text, claimed_at datetime)")
    cursor.execute("create table ledger (id int auto_increment primary key, body text)")
    cursor.execute(f"create table audit (body text) engine = {os.environ.get('ENGINE', 'InnoDB')}")
    cursor.execute("create trigger audited after insert on ledger for each row insert into audit values (new.body)")
    cursor.execute("create view entries as select body from audit")
    sys.exit()
if "submit" in sys.argv:
    cursor.execute("insert into jobs (body) values (%s)", sys.argv[2:])
    sys.exit(db.commit())
while True:
    cursor.execute("select id, body from jobs where claimed_at is null or claimed_at < now() - interval 1 hour "
                   "order by id limit 1 for update skip locked")
    for job, body in cursor.fetchall():
        cursor.execute("update jobs set claimed_at = now() where id = %s", [job])
        db.commit()
        cursor.execute("insert into ledger (body) values (%s)", [body])
        cursor.execute("delete from jobs where id = %s", [job])
    db.commit()
    time.sleep(float(os.environ.get("POLL", 0.2)))
