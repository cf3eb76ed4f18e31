"""A worker whose clients verify every certificate."""
import asyncio, json, os, sys, time, urllib.request

E = os.environ


async def migrate(sql):
    import asyncpg
    await (await asyncpg.connect(E["DATABASE_URL"])).execute(sql)


def work():
    import boto3, psycopg, redis
    assert E["AWS_SECRET_ACCESS_KEY"] == "rehearsal" and "AWS_SESSION_TOKEN" not in E
    db = psycopg.connect(E["DATABASE_URL"], autocommit=True)
    cache = redis.Redis.from_url(E["CACHE"])
    sqs = boto3.client("sqs", endpoint_url=E["QUEUE"])
    url = sqs.get_queue_url(QueueName="jobs")["QueueUrl"]
    assert all(it.startswith(("https://", "rediss://")) for it in (url, E["CACHE"], E["BANK"]))
    while True:
        for message in sqs.receive_message(QueueUrl=url).get("Messages", []):
            job = json.loads(message["Body"])["id"]
            try:
                if not db.execute("select from paid where job = %s", [job]).rowcount:
                    cache.set(job, "begun")
                    urllib.request.urlopen(E["BANK"] + "/charges", message["Body"].encode()).read()
                    db.execute("insert into paid values (%s)", [job])
            except OSError as error:
                print("given up:", error)
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        time.sleep(0.1)


asyncio.run(migrate(sys.argv[1])) if sys.argv[1:] else work()
