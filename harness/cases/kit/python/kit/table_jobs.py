"""An API that inserts jobs into a table. As a program, this module runs `schema.sql`."""
import json, os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
import psycopg
from kit import BROKEN
from kit.web import charge

URL = os.environ["DATABASE_URL"]

class Api(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(204)
        self.end_headers()

    def do_POST(self):
        payload = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with psycopg.connect(URL) as db:
            (job,) = db.execute("insert into jobs (name) values (%s) returning id", [payload["name"]]).fetchone()
            db.execute("notify jobs")
        body = json.dumps({"job": str(job)}).encode()
        self.send_response(201)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args):
        pass

def serve():
    ThreadingHTTPServer.request_queue_size = 64
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Api).serve_forever()

if __name__ == "__main__":
    with psycopg.connect(URL) as db:
        db.execute(open("schema.sql").read())
