import json, os, time, urllib.request

import psycopg

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
with open("libraries.txt", "a") as file:
    print(os.path.dirname(os.environ.get("LD_PRELOAD", "")), file=file)

while True:
    for job, body in database.execute("select id, body from jobs order by id limit 1").fetchall():
        headers = {"Idempotency-Key": json.loads(body)["id"]}
        try:
            urllib.request.urlopen(urllib.request.Request(os.environ["PAYMENTS_URL"] + "/charges", body.encode(), headers)).close()
            database.execute("delete from jobs where id = %s", (job,))
        except OSError:
            (due,) = database.execute("select now() + interval '10 minutes'").fetchone()
            while database.execute("select now() < %s", (due,)).fetchone()[0]:
                time.sleep(60)
    time.sleep(1)
