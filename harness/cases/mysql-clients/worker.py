"""Moves each job to the ledger in one transaction. An error ends the process."""
import datetime, importlib, sys, time

driver = sys.argv[1]
# The C client takes `localhost` to mean the Unix socket, and the others use TLS unasked.
db = importlib.import_module(driver).connect(host="localhost", user="shop", password="own", database="shop")
cursor = db.cursor(prepared=True) if driver == "mysql.connector" else db.cursor()
while True:
    cursor.execute("select id, body from `jobs` order by id limit 1 for update skip locked")
    for job, body in cursor.fetchall():
        cursor.execute("insert into `ledger` (body, at) values (%s, %s)", (body, datetime.datetime.now()))
        cursor.execute("delete from jobs where id = %s", (job,))
    db.commit()
    time.sleep(0.1)
