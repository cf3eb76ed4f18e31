"""Sends a distinct canary over every protocol, and prints secrets and terminal escapes."""
import http.client
import json
import os
import sys
import time
from urllib.parse import unquote, urlsplit

import pika
import psycopg
import redis

EVIL = "</script>\x1b]0;PWNED\x07\x1b[2J\x9b31m\u202e]]>|##[error]PWNED\n::error::PWNED"
env = os.environ
db = psycopg.connect(env["DATABASE_URL"], autocommit=True)
if sys.argv[1:] == ["migrate"]:
    print(env["DATABASE_URL"], env["PREPARE_TOKEN"])
    db.execute("create table parcels (order_id text, note text not null, token text)")
    sys.exit()


def request(method, url, content, headers):
    where = urlsplit(url)
    connection = http.client.HTTPConnection(where.netloc)
    connection.request(method, f"{where.path}?{where.query}".rstrip("?"), json.dumps(content), headers)
    return json.loads(connection.getresponse().read() or "{}")


def sqs(action, queue, **values):
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "AmazonSQS." + action}
    return request("POST", f"http://{urlsplit(env[queue]).netloc}/", {"QueueUrl": env[queue], **values}, headers)


cache = redis.Redis(env["REDIS_HOST"], int(env["REDIS_PORT"]), protocol=2, decode_responses=True)
cache.execute_command("AUTH", "default", "CANARYredisauth")
cache.execute_command("HELLO", "2", "AUTH", "default", "CANARYredishello")
passwords = [urlsplit(env[name]).password for name in ("DATABASE_URL", "AMQP_URL")]
passwords.append(cache.config_get("requirepass")["requirepass"])
# The test reads the generated passwords from the history. Reversed text is not masked.
for password in passwords:
    cache.get("reversed:" + password[::-1])
channel = pika.BlockingConnection(pika.URLParameters(env["AMQP_URL"])).channel()

print(dict(env), json.dumps(dict(env)), *passwords, unquote(urlsplit(env["OTHER_URL"]).password))
for byte in env["API_TOKEN"].encode() + b"\n":
    sys.stdout.flush()
    os.write(1, bytes([byte]))
    time.sleep(0.002)

while True:
    for message in sqs("ReceiveMessage", "ORDERS", WaitTimeSeconds=1).get("Messages", []):
        job = json.loads(message["Body"])["id"]
        sqs("DeleteMessage", "ORDERS", ReceiptHandle=message["ReceiptHandle"])
        attributes = {"X-Api-Key": {"DataType": "String", "StringValue": "CANARYattribute"}}
        sqs("SendMessage", "AUDIT", MessageBody=json.dumps({"id": job, "card": "CANARYsqs"}), MessageAttributes=attributes)
        headers = {"Authorization": "Bearer CANARYbearer", "Cookie": "s=CANARYcookie"}
        body = {"order": job, "card": "CANARYhttp", "echo": "CANARYbearer", "long": "x" * 600 + env["API_TOKEN"]}
        request("POST", env["PARTNER"] + "/charges", body, headers)
        request("GET", env["PARTNER"] + "/rates?key=CANARYquery", {}, {})
        cache.set("k" + EVIL, json.dumps({"id": job, "card": "CANARYredis"}))
        cache.set("binary", b"\xff" + env["API_TOKEN"].encode())
        properties = pika.BasicProperties(headers={"x-api-key": "CANARYamqpheader"})
        channel.basic_publish("amq.fanout", "", json.dumps({"card": "CANARYamqp", "echo": "CANARYamqpheader"}), properties)
        # The summary of this statement is truncated in the middle of the password.
        db.execute(f"select '{'x' * 92}{passwords[0]}'")
        db.execute("update parcels set token = 'CANARYliteral' where false")
        db.execute("update parcels set (note, token) = (%s, %s) where false", ["x", "CANARYtuple"])
        db.execute("update parcels set token = v.t from (values (%s)) v (t) where false", ["CANARYvalues"])
        db.execute("select %s::bytea", [env["API_TOKEN"].encode()])
        try:
            # The error quotes the first 64 bytes of each value.
            db.execute("insert into parcels (note, token) values (null, %s)", ["CANARYlong" + "z" * 90])
        except psycopg.IntegrityError as error:
            print(error, flush=True)
        try:
            db.execute("select %s::int", [EVIL + env["API_TOKEN"]])
        except psycopg.DataError as error:
            print(error, message["Body"], flush=True)
        db.execute("insert into parcels (order_id, note, token) values (%s, %s, %s)", [job, EVIL, "CANARYbind"])
