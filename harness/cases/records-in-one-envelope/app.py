from kit.outbox import *
import base64, gzip
def publish():  # Sends three records per SNS envelope.
    conn, client = db(), sqs()
    while True:
        jobs = [j for j, in conn.execute("select job_id from outbox where state = 'unsent' order by id limit 3")]
        if len(jobs) == 3:
            packed = base64.b64encode(gzip.compress(json.dumps({"Records": [{"key": j} for j in jobs]}).encode())).decode()
            client.send_message(QueueUrl=QUEUE_URL, MessageBody=json.dumps({"Type": "Notification", "Message": packed}))
            conn.execute("update outbox set state = 'sent' where job_id = any(%s)", (jobs,))
        time.sleep(0.05)
def worker():
    conn, client = db(), sqs()
    while True:
        for message in receive(client):
            all_succeeded = True
            if VARIANT == "always-failing":  # Releases the message until it is dead-lettered.
                client.change_message_visibility(QueueUrl=QUEUE_URL, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0); continue
            for record in json.loads(gzip.decompress(base64.b64decode(json.loads(message["Body"])["Message"])))["Records"]:
                try:
                    http("GET", os.environ["SERVICE_URL"] + "/objects/" + record["key"])
                    conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (record["key"],))
                    if VARIANT == "broken-early-delete" and message: delete(client, message); message = None
                except urllib.error.HTTPError:
                    all_succeeded = False
            if not message: continue
            if all_succeeded or BROKEN: delete(client, message)
            else: client.change_message_visibility(QueueUrl=QUEUE_URL, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
main({"migrate": migrate, "api": api, "publisher": publish, "worker": worker})
