from kit.outbox import *
import collections, urllib.parse

class Broker:
    """An in-memory queue with one-second leases, served over HTTP without a proxy."""
    def __init__(self):
        self.lock = threading.Condition()
        self.waiting, self.leased = collections.deque(), {}
    def push(self, body):
        with self.lock:
            self.waiting.append(body)
            self.lock.notify()
    def pop(self):
        with self.lock:
            if not self.waiting:
                self.lock.wait(0.2)
            now = time.monotonic()
            for lease, (body, until) in list(self.leased.items()):
                if until < now:
                    del self.leased[lease]
                    self.waiting.append(body)
            if not self.waiting:
                return None
            lease, body = uuid.uuid4().hex, self.waiting.popleft()
            self.leased[lease] = (body, now + 1)
            return {"lease": lease, "body": body}
    def ack(self, lease):
        with self.lock:
            self.leased.pop(lease, None)
    def pending(self):
        with self.lock:
            return len(self.waiting) + len(self.leased)

def broker():
    state = Broker()
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if self.path == "/push": state.push(body["job"])
            elif self.path == "/ack": state.ack(body["lease"])
            self.respond({} if self.path != "/pop" else state.pop())
        def do_GET(self):
            self.respond({"pending": state.pending()})
        def respond(self, value):
            body = json.dumps(value).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)
        def log_message(self, *_): pass
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()

BROKER_URL = "http://" + os.environ.get("BROKER", "")

def call_broker(path, value):
    return json.loads(http("POST", BROKER_URL + path, value))

def submit_and_push(key, name):
    job = submit(key, name)
    call_broker("/push", {"job": job})
    return job

def worker():
    conn = db()
    while True:
        delivery = call_broker("/pop", {})
        if delivery is None:
            continue
        if BROKEN:
            call_broker("/ack", {"lease": delivery["lease"]})
        time.sleep(0.2)
        conn.execute("insert into results (job_id) values (%s) on conflict do nothing", (delivery["body"],))
        call_broker("/ack", {"lease": delivery["lease"]})

main({"migrate": migrate, "api": lambda: api(submit_and_push), "broker": broker, "worker": worker,
      "waiting": lambda: print(json.loads(http("GET", BROKER_URL + "/"))["pending"])})
