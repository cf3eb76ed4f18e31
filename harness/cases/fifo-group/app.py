from kit.outbox import *
def worker():
    conn, client = db(), sqs()
    while True:
        failed = set()
        for message in receive(client, 10, 1):
            group = message["Attributes"].get("MessageGroupId", "g")
            if not BROKEN and group in failed:
                continue
            job = json.loads(message["Body"])["job"]
            try:
                http("POST", os.environ["SERVICE_URL"] + "/charges", {"job": job})
            except urllib.error.HTTPError:
                failed.add(group)
                continue
            conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (job,))
            delete(client, message)
main({"migrate": migrate, "api": api, "publisher": publisher, "worker": worker})
