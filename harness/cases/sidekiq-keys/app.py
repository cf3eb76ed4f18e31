"""Uses the same Redis keys as Sidekiq, with the queue `mail`."""
from http.server import BaseHTTPRequestHandler, HTTPServer

from kit.workers import *


class Api(BaseHTTPRequestHandler):
    def do_PUT(self):
        cache().lpush("queue:mail", json.dumps({"args": [self.path]}))
        self.send_response(204)
        self.end_headers()


def api():
    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Api).serve_forever()


def work():
    redis = cache()
    redis.sadd("processes", "worker")
    while True:
        if job := redis.brpop("queue:mail", 1):
            redis.sadd("sent", job[1])


main(globals())
