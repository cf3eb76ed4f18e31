from base import *
import base64, gzip
def publish():                                 # three records to one SNS envelope
    c, q = db(), sqs()
    while True:
        jobs = [j for j, in c.execute("select job_id from outbox where state = 'unsent' order by id limit 3")]
        if len(jobs) == 3:
            packed = base64.b64encode(gzip.compress(json.dumps({"Records": [{"key": j} for j in jobs]}).encode())).decode()
            q.send_message(QueueUrl=Q, MessageBody=json.dumps({"Type": "Notification", "Message": packed}))
            c.execute("update outbox set state = 'sent' where job_id = any(%s)", (jobs,))
        time.sleep(0.05)
def worker():
    c, q = db(), sqs()
    while True:
        for m in receive(q):
            whole = True
            if VARIANT == "helpless":  # can not be handled: given back until the queue puts it aside
                q.change_message_visibility(QueueUrl=Q, ReceiptHandle=m["ReceiptHandle"], VisibilityTimeout=0); continue
            for r in json.loads(gzip.decompress(base64.b64decode(json.loads(m["Body"])["Message"])))["Records"]:
                try:
                    http("GET", os.environ["OUTSIDE"] + "/objects/" + r["key"])
                    c.execute("insert into results (job_id) values (%s) on conflict do nothing", (r["key"],))
                    if VARIANT == "broken-and-hasty" and m: delete(q, m); m = None
                except urllib.error.HTTPError:
                    whole = False
            if not m: continue
            if whole or BROKEN: delete(q, m)
            else: q.change_message_visibility(QueueUrl=Q, ReceiptHandle=m["ReceiptHandle"], VisibilityTimeout=0)
main({"migrate": migrate, "api": api, "publisher": publish, "worker": worker})
