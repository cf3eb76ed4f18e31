import smtplib

from kit.workers import *

SCHEMA = "create table alerts (id bigserial primary key, body jsonb, processed timestamptz)"
MARK = "update alerts set processed = now() where id = %s and processed is null"


def notify(key):
    with smtplib.SMTP("localhost", timeout=20) as mail:
        mail.sendmail("monitor@example.com", f"{key}@example.com", f"Subject: {key} is down\n\n")
    partner("/alerts", {"check": key})


def work():
    db = database()
    marks_first = os.environ["VARIANT"] == "marks-first"
    while True:
        row = db.execute("select id, body from alerts where processed is null order by id limit 1").fetchone()
        if not row:
            time.sleep(0.3)
            continue
        if marks_first:
            db.execute(MARK, [row[0]])
        notify(row[1]["id"])
        if not marks_first:
            db.execute(MARK, [row[0]])


main(globals())
