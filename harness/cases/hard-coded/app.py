"""Sends each order to every URL in the table `hooks`.

`migrate URL...` fills the table. `api PORT` queues orders. The worker sends the requests from a
child process that has left its process group.
"""
import json
import os
import sys
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

from kit.orders import Queue, database


def notify(url, order):
    headers = {} if os.environ.get("VARIANT") == "broken" else {"Idempotency-Key": order}
    request = urllib.request.Request(url, json.dumps({"order": order}).encode(), headers)
    urllib.request.urlopen(request, timeout=10).close()


def notify_in_child(url, order):
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    os.setsid()
    try:
        notify(url, order)
    except OSError as error:
        print(error, flush=True)
        os._exit(1)
    os._exit(0)


class Api(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        Queue(os.environ["ORDERS"]).send(json.loads(body))
        self.send_response(201)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


match sys.argv[1:]:
    case ["migrate", *urls]:
        database().execute("create table hooks as select unnest(%s::text[]) as url", (urls,))
    case ["notify", url]:
        try:
            notify(url, "prepare")
        except urllib.error.HTTPError as error:
            sys.exit(error.read().decode())
    case ["api", port]:
        HTTPServer(("127.0.0.1", int(port)), Api).serve_forever()
    case _:
        orders, hooks = Queue(os.environ["ORDERS"]), database()
        for receipt, order in orders.receive():
            for (url,) in hooks.execute("select url from hooks").fetchall():
                while not notify_in_child(url, order["id"]):
                    pass
            orders.delete(receipt)
