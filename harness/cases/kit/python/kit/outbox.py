"""An API that writes jobs to an outbox, and a publisher that sends them to SQS."""
import json, os, sys, time, uuid, signal, threading, urllib.error
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
import boto3, psycopg
from botocore.config import Config
from botocore.exceptions import ClientError, BotoCoreError
from kit import BROKEN, VARIANT, database, sqs_client
from kit.web import http, serve_json

QUEUE_URL = os.environ.get("QUEUE_URL")

SCHEMA = """
create table jobs (id text primary key, key text unique not null, name text not null, state text not null default 'pending');
create table outbox (id bigserial primary key, job_id text not null, state text not null default 'unsent', claimed_at timestamptz);
create table results (job_id text primary key);
"""

def db():
    return database(connect_timeout=5)

def sqs():
    return sqs_client(os.environ["QUEUE_ENDPOINT"], connect_timeout=5, read_timeout=10)

def announce(stage, message_id):
    url = os.environ.get("CHECKPOINT_URL")
    if url:
        http("POST", f"{url}/{stage}", {"message_id": message_id}, timeout=60)

def submit(key, name):
    with db() as conn, conn.transaction():
        job = str(uuid.uuid4())
        new = conn.execute("insert into jobs (id, key, name) values (%s, %s, %s) on conflict (key) do nothing returning id", (job, key, name)).fetchone()
        if new is None:
            return conn.execute("select id from jobs where key = %s", (key,)).fetchone()[0]
        conn.execute("insert into outbox (job_id) values (%s)", (job,))
        return job

def api(submit_job=submit):
    def handle(request, body):
        if request.command == "GET":
            return 200, {}
        payload = json.loads(body)
        try:
            return 201, {"id": submit_job(request.headers["X-Key"], payload["name"])}
        except Exception as e:
            return 500, {"error": str(e)}
    serve_json(("127.0.0.1", int(os.environ["PORT"])), handle)

def publisher(extra=lambda job: {}):
    conn, client = db(), sqs()
    while True:
        for row, job, name in conn.execute("select o.id, o.job_id, j.name from outbox o join jobs j on j.id = o.job_id where o.state = 'unsent' order by o.id limit 10").fetchall():
            group = {"MessageGroupId": "all"} if QUEUE_URL.endswith(".fifo") else {}
            client.send_message(QueueUrl=QUEUE_URL, MessageBody=json.dumps({"job": job, "name": name, **extra(job)}), **group)
            conn.execute("update outbox set state = 'sent' where id = %s and job_id = %s", (row, job))
        time.sleep(0.02)

def receive(client, n=1, wait=1):
    return client.receive_message(QueueUrl=QUEUE_URL, MaxNumberOfMessages=n, WaitTimeSeconds=wait, AttributeNames=["All"]).get("Messages", [])

def delete(client, message):
    client.delete_message(QueueUrl=QUEUE_URL, ReceiptHandle=message["ReceiptHandle"])

def migrate(extra=""):
    with db() as conn:
        conn.execute(SCHEMA + extra)

def main(roles):
    roles[sys.argv[1]](*sys.argv[2:])
