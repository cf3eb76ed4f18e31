from kit.outbox import *
PARTS = os.environ.get("PARTS_URL")
EXTRA_SCHEMA = """
create table parts (part text primary key, job text not null);
create table splits (job text primary key);
"""
def splitter():
    conn, client = db(), sqs()
    while True:
        for message in receive(client, 1, 1):
            job = json.loads(message["Body"])["job"]
            known = [row[0] for row in conn.execute("select part from parts where job = %s order by part", (job,)).fetchall()]
            parts = known or [str(uuid.uuid4()) for _ in range(3)]
            if not known:
                values = [value for part in parts for value in (part, job)]
                conn.execute("insert into parts (part, job) values (%s, %s), (%s, %s), (%s, %s)", values)
            if not known or not BROKEN:
                for part in parts:
                    client.send_message(QueueUrl=PARTS, MessageBody=json.dumps({"part": part}))
            conn.execute("insert into splits (job) values (%s) on conflict do nothing", (job,))
            delete(client, message)
def worker():
    conn, client = db(), sqs()
    while True:
        for message in client.receive_message(QueueUrl=PARTS, WaitTimeSeconds=1).get("Messages", []):
            part = json.loads(message["Body"])["part"]
            if conn.execute("select 1 from results where job_id = %s", (part,)).fetchone() is None:
                http("POST", os.environ["SERVICE_URL"] + "/charges", {"part": part})
                conn.execute("insert into results (job_id) values (%s)", (part,))
            client.delete_message(QueueUrl=PARTS, ReceiptHandle=message["ReceiptHandle"])
main({"migrate": lambda: migrate(EXTRA_SCHEMA), "api": api, "publisher": publisher, "splitter": splitter, "worker": worker})
