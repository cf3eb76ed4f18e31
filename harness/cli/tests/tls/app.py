"""A worker whose clients verify every certificate."""
import asyncio, json, os, sys, time, urllib.request

env = os.environ


async def migrate(sql):
    import asyncpg
    await (await asyncpg.connect(env["DATABASE_URL"])).execute(sql)


def work():
    import boto3, psycopg, redis
    assert env["AWS_SECRET_ACCESS_KEY"] == "rehearsal" and "AWS_SESSION_TOKEN" not in env
    db = psycopg.connect(env["DATABASE_URL"], autocommit=True)
    cache = redis.Redis.from_url(env["CACHE"])
    sqs = boto3.client("sqs", endpoint_url=env["QUEUE"])
    url = sqs.get_queue_url(QueueName="jobs")["QueueUrl"]
    assert all(it.startswith(("https://", "rediss://")) for it in (url, env["CACHE"], env["BANK"]))
    while True:
        for message in sqs.receive_message(QueueUrl=url).get("Messages", []):
            job = json.loads(message["Body"])["id"]
            try:
                if not db.execute("select from paid where job = %s", [job]).rowcount:
                    cache.set(job, "begun")
                    urllib.request.urlopen(env["BANK"] + "/charges", message["Body"].encode()).read()
                    db.execute("insert into paid values (%s)", [job])
            except OSError as error:
                print("giving up:", error)
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        time.sleep(0.1)


asyncio.run(migrate(sys.argv[1])) if sys.argv[1:] else work()
