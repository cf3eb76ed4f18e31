"""huey on Redis: an API that enqueues a job, and a task that charges for it."""
import json, os, urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

from huey import RedisHuey

huey = RedisHuey("jobs", url=os.environ["REDIS_URL"])


@huey.task(retries=1)
def charge(job):
    urllib.request.urlopen(os.environ["OUTSIDE"] + "/charges", json.dumps({"job": job}).encode())


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        job = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["job"]
        charge(job)
        body = json.dumps({"job": job}).encode()
        self.send_response(201)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    # A task is known by its module, which is `app` to the worker.
    from app import charge

    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Api).serve_forever()
