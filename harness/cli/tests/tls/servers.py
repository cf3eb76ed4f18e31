"""Starts TLS-only servers, prints their ports as JSON, and stops them when stdin closes.

Usage: servers.py REHEARSE POSTGRES_BIN
"""
import contextlib, http.client, json, os, pwd, re, shutil, signal, socket, ssl, subprocess, sys, tempfile, threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

REHEARSE, POSTGRES = sys.argv[1:]
KEYS = Credentials(*(os.environ["AWS_" + name] for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN")))
stack = contextlib.ExitStack()


def certificate(name, *extra_args):
    command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key -out {name}.pem"
    subprocess.run([*command.split(), *extra_args], check=True, capture_output=True)


def reserved_port():
    """Reserves a port by keeping it bound. A server that sets SO_REUSEADDR can still listen on it."""
    sock = stack.enter_context(socket.socket())
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.bind(("127.0.0.1", 0))
    return sock.getsockname()[1]


def start(command, ready, **kwargs):
    child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **kwargs)
    stack.callback(child.wait)
    stack.callback(child.send_signal, signal.SIGTERM)
    output = ""
    for line in child.stdout:
        output += line
        if found := re.search(ready, line):
            threading.Thread(target=child.stdout.read, daemon=True).start()
            return found
    sys.exit(output)


def postgres():
    home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    (home / "password").write_text("pg@secret")
    (home / "hba").write_text("hostssl all all 127.0.0.1/32 scram-sha-256\n")
    for name in ("server.pem", "server.key"):
        shutil.copy(name, home)
    kwargs = {"cwd": home}
    if os.geteuid() == 0:
        kwargs["user"] = pwd.getpwnam("nobody").pw_uid
        for path in (home, *home.iterdir()):
            shutil.chown(path, kwargs["user"])
    subprocess.run([f"{POSTGRES}/initdb", *"-N -U shop -E UTF8 --locale=C -A scram-sha-256 --pwfile=password data".split()], check=True, stdout=subprocess.DEVNULL, **kwargs)
    port = reserved_port()
    options = f"-D data -F -l -h 127.0.0.1 -p {port} --unix_socket_directories= --ssl_cert_file=../server.pem --ssl_key_file=../server.key --hba_file=hba"
    start([f"{POSTGRES}/postgres", *options.split()], "ready to accept", **kwargs)
    return port


def redis(client_certificates):
    port = reserved_port()
    options = f"--bind 127.0.0.1 --port 0 --tls-port {port} --tls-cert-file server.pem --tls-key-file server.key --tls-ca-cert-file ca.pem"
    start(["redis-server", *options.split(), "--tls-auth-clients", client_certificates, "--requirepass", "redis-secret", "--save", ""], "Ready to accept")
    return port


class Service(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        host_matches = self.headers["Host"] == f"localhost:{self.server.server_port}"
        status, reply = self.respond(body) if host_matches else (421, b"")
        self.send_response(status)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    def respond(self, body):
        with open("charges", "ab") as charges:
            charges.write(body + b"\n")
        return 201, b"{}"

    def log_message(self, *_):
        pass


class Aws(Service):
    def respond(self, body):
        given = dict(re.findall(r"(\w+)=([^, ]+)", self.headers["Authorization"]))
        signed = {name: self.headers[name] for name in given["SignedHeaders"].split(";")}
        request = AWSRequest("POST", f"https://{signed['host']}{self.path}", signed, body)
        request.context["timestamp"] = signed["x-amz-date"]
        auth = SigV4Auth(KEYS, "sqs", "eu-north-1")
        canonical = auth.canonical_request(request)
        expected = (auth.scope(request), auth.signature(auth.string_to_sign(request, canonical), request), KEYS.token)
        if (given["Credential"], given["Signature"], signed.get("x-amz-security-token")) != expected:
            quoted = f"token {signed.get('x-amz-security-token')}, {given['Credential']}"
            return 403, json.dumps({"__type": "SignatureDoesNotMatch", "message": quoted}).encode()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", plain_port)) as queue:
            queue.request("POST", "/", body, signed)
            reply = queue.getresponse()
            return reply.status, reply.read()


def https(handler, name, version):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{name}.pem", f"{name}.key")
    context.maximum_version = version
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    # Ignore errors, because the tests kill clients and make them reject certificates.
    server.handle_error = lambda *_: None
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


with stack:
    localhost = ["-addext", "subjectAltName=DNS:localhost"]
    certificate("ca")
    certificate("self-signed", *localhost)
    certificate("server", *localhost, "-addext", "basicConstraints=CA:FALSE", "-CA", "ca.pem", "-CAkey", "ca.key")
    plain_port = int(start([REHEARSE, "serve", "queue", "--port", "0"], r"127\.0\.0\.1:(\d+)")[1])
    ports = {
        "PLAIN_PORT": plain_port,
        "POSTGRES_PORT": postgres(),
        "REDIS_PORT": redis("no"),
        "MUTUAL_PORT": redis("yes"),
        "AWS_PORT": https(Aws, "server", ssl.TLSVersion.TLSv1_3),
        "BANK_PORT": https(Service, "self-signed", ssl.TLSVersion.TLSv1_2),
    }
    print(json.dumps(ports), flush=True)
    sys.stdin.read()
