"""An API and a worker on a Redis list. It needs no package, so that it fits into an empty image."""
import json, os, socket, sys, traceback
from http.server import BaseHTTPRequestHandler, HTTPServer

SENT = "id"
READ = ["id"]
redis = socket.create_connection((os.environ["REDIS_HOST"], int(os.environ["REDIS_PORT"]))).makefile("rw", newline="\r\n")


def call(*words):
    redis.write(f"*{len(words)}\n" + "".join(f"${len(word)}\n{word}\n" for word in words))
    redis.flush()
    reply = redis.readline()
    return redis.readline().strip() if reply.startswith("$") and reply[1] != "-" else None


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["order"]
        call("LPUSH", "orders", json.dumps({SENT: order}))
        self.send_response(202)
        self.end_headers()


def ship(job):
    field = next((field for field in READ if field in job), READ[0])
    call("SADD", "shipped", job[field])


if sys.argv[1] == "api":
    HTTPServer(("0.0.0.0", int(os.environ["PORT"])), Api).serve_forever()
while True:
    if text := call("BRPOPLPUSH", "orders", "busy", "1"):
        try:
            ship(json.loads(text))
        except KeyError:
            traceback.print_exc()
        call("LREM", "busy", "1", text)
