"""Throwaway servers and processes for the `confirm.py` scripts, which do not use the harness.

Every server listens on a free loopback port. Every process is killed when the script exits.
"""
import atexit, contextlib, glob, json, os, pwd, random, secrets, shlex, shutil, signal, socket, subprocess
import socketserver, sys, tempfile, threading, time, urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

HOST = "127.0.0.1"
SETUP_TIMEOUT = 90
MIGRATION_TIMEOUT = 900

cleanup = contextlib.ExitStack()
atexit.register(cleanup.close)
signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))


def happens(condition, within):
    """Returns whether the condition becomes true within this many seconds."""
    deadline = time.monotonic() + within
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


def wait_for(description, condition):
    if not happens(condition, SETUP_TIMEOUT):
        sys.exit(f"timed out waiting for {description}")


def free_port():
    """Avoids the ephemeral range, in which the kernel could give the port away before it is used."""
    while True:
        with contextlib.suppress(OSError), socket.create_server((HOST, random.randrange(10_000, 20_000))) as listener:
            return listener.getsockname()[1]


def wait_for_port(port):
    def is_open():
        with socket.socket() as probe:
            return probe.connect_ex((HOST, port)) == 0

    wait_for(f"port {port}", is_open)


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def temporary_directory():
    # `TemporaryDirectory` would remove itself at exit, before its server has stopped.
    directory = tempfile.mkdtemp(prefix="gallery-")
    cleanup.callback(shutil.rmtree, directory)
    return Path(directory)


class Process:
    """A command in its own process group. Its output goes to stderr."""

    def __init__(self, command, environment=None, **options):
        self.command, self.options = shlex.split(command), options
        self.environment = {**os.environ, **(environment or {})}
        self.start()
        cleanup.callback(self.kill)

    def start(self):
        self.child = subprocess.Popen(
            self.command, env=self.environment, stdout=sys.stderr, start_new_session=True, **self.options
        )

    def signal(self, number):
        self.child.send_signal(number)

    def kill(self):
        if self.child.returncode is None:
            os.killpg(self.child.pid, signal.SIGKILL)
            self.child.wait()

    def crash_and_restart(self):
        self.kill()
        self.start()

    def finish(self, within=SETUP_TIMEOUT):
        if self.child.wait(within):
            sys.exit(f"`{shlex.join(self.command)}` failed")


class Server(Process):
    """A server whose URL later processes get in the environment variable `variable`."""

    def __init__(self, command, port, variable, url, environment=None, **options):
        self.port, self.variable, self.url = port, variable, url
        super().__init__(command, environment, **options)
        os.environ[variable] = url.format(f"{HOST}:{port}")

    def start(self):
        super().start()
        wait_for_port(self.port)


def redis():
    port = free_port()
    command = f"redis-server --bind {HOST} --port {port} --appendonly yes --appendfsync always"
    return Server(command, port, "REDIS_URL", "redis://{}/0", cwd=temporary_directory())


def postgres():
    programs = Path(shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"))).resolve().parent
    port, home, password = free_port(), temporary_directory(), secrets.token_hex()
    (home / "password").write_text(password)
    options = {"cwd": home}
    if os.getuid() == 0:  # PostgreSQL refuses to run as root.
        options["user"] = pwd.getpwnam("nobody").pw_uid
        os.chown(home, options["user"], -1)
    Process(f"{programs}/initdb data --no-sync -E UTF8 -U shop -A scram-sha-256 --pwfile password", **options).finish()
    command = f"{programs}/postgres -D data -h {HOST} -p {port} -k ''"
    server = Server(command, port, "DATABASE_URL", f"postgresql://shop:{password}@{{}}/postgres", **options)
    # SIGKILL would leave the server's shared memory behind.
    cleanup.callback(lambda: (server.signal(signal.SIGINT), server.child.wait()))
    is_ready = [programs / "pg_isready", "--quiet", "-h", HOST, "-p", str(port)]
    wait_for("PostgreSQL", lambda: subprocess.call(is_ready) == 0)
    return server


def rabbitmq():
    port, mapper_port, home = free_port(), free_port(), temporary_directory()
    (home / "rabbitmq.config").write_text(
        f'[{{rabbit, [{{tcp_listeners, [{{"{HOST}", {port}}}]}}]}},'
        " {syslog, [{protocol, {rfc3164, udp, [{ip, {127,0,0,1}}]}}]}]."
    )
    (home / "plugins").write_text("[].")
    environment = {
        "HOME": str(home),
        "ERL_EPMD_ADDRESS": HOST,
        "ERL_EPMD_PORT": str(mapper_port),
        "RABBITMQ_DIST_PORT": str(free_port()),
        "RABBITMQ_NODENAME": "gallery@localhost",
        "RABBITMQ_CONF_ENV_FILE": f"{home}/none",
        "RABBITMQ_CONFIG_FILE": f"{home}/rabbitmq.config",
        "RABBITMQ_ENABLED_PLUGINS_FILE": f"{home}/plugins",
        "RABBITMQ_MNESIA_BASE": f"{home}/data",
        "RABBITMQ_LOG_BASE": f"{home}/log",
        "RABBITMQ_SERVER_ERL_ARGS": "+S 2:2 +sbwt none -kernel inet_dist_use_interface {127,0,0,1}",
        # Makes the start script `exec` the Erlang VM, so that signals reach it.
        "RUNNING_UNDER_SYSTEMD": "true",
    }
    # Erlang would otherwise start its port mapper as a daemon, which outlives the script.
    Process("epmd", environment)
    wait_for_port(mapper_port)
    # The wrapper that packages install in /usr/sbin runs the server as another user.
    program = shutil.which("rabbitmq-server", path=f"/usr/lib/rabbitmq/bin:{os.environ['PATH']}")
    return Server(program, port, "AMQP_URL", "amqp://guest:guest@{}/", environment, cwd=home)


class Relay:
    """Forwards connections to a server, and can intercept one call. Later processes connect to it."""

    def __init__(self, server):
        self.server, self.pattern, self.disconnect = server, None, False
        self.reply_pattern, self.reply_action = None, None
        self.listener = socket.create_server((HOST, 0))
        os.environ[server.variable] = server.url.format(f"{HOST}:{self.listener.getsockname()[1]}")
        in_background(self.accept)

    def intercept(self, pattern, disconnect):
        """Discards the next request that contains `pattern`, and optionally closes its connection."""
        self.disconnect, self.pattern = disconnect, pattern

    def before_reply(self, pattern, action):
        """Holds the next reply that contains `pattern` until `action` has returned."""
        self.reply_action, self.reply_pattern = action, pattern

    def wait_until_intercepted(self):
        wait_for(f"a request with {self.pattern}", lambda: self.pattern is None)

    def accept(self):
        while True:
            client, server = self.listener.accept()[0], socket.create_connection((HOST, self.server.port))
            in_background(self.forward, client, server, True)
            in_background(self.forward, server, client, False)

    def forward(self, source, sink, is_request):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if not is_request and self.reply_pattern and self.reply_pattern in data:
                    self.reply_pattern = None
                    self.reply_action()
                if is_request and self.pattern and self.pattern in data:
                    self.pattern = None
                    if self.disconnect:
                        break
                else:
                    sink.sendall(data)
        for connection in source, sink:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


def gunicorn(application):
    """Serves a WSGI application, and returns its URL."""
    port = free_port()
    Process(f"gunicorn {application} --preload --bind {HOST}:{port}")
    wait_for_port(port)
    return f"http://{HOST}:{port}"


def query(statement):
    """Returns the first column of each row."""
    import psycopg2  # Only the applications install it.

    with contextlib.closing(psycopg2.connect(os.environ["DATABASE_URL"])) as connection:
        cursor = connection.cursor()
        cursor.execute(statement)
        return [row[0] for row in cursor]


class Mailbox:
    """An SMTP server that records each mail. With `stall`, it never greets its first client."""

    def __init__(self, stall=False):
        self.mails, self.stalled = [], threading.Event()
        mailbox = self

        class Session(socketserver.StreamRequestHandler):
            def handle(self):
                if stall and not mailbox.stalled.is_set():
                    mailbox.stalled.set()
                    self.rfile.read()  # Returns when the worker disconnects.
                    return
                self.wfile.write(b"220 ready\r\n")
                for line in self.rfile:
                    command = line.strip().upper()
                    if command == b"DATA":
                        self.wfile.write(b"354 continue\r\n")
                        self.receive_mail()
                    self.wfile.write(b"221 bye\r\n" if command == b"QUIT" else b"250 ok\r\n")

            def receive_mail(self):
                mail = b""
                for line in self.rfile:
                    if line == b".\r\n":
                        mailbox.mails.append(mail.decode())
                        return
                    mail += line

        server = socketserver.ThreadingTCPServer((HOST, 0), Session)
        server.daemon_threads = True
        self.port = server.server_address[1]
        in_background(server.serve_forever)

    def receives(self, text, within=15):
        return happens(lambda: any(text in mail for mail in self.mails), within)

    def wait_for_mail(self, text):
        wait_for(f"a mail with `{text}`", lambda: self.receives(text, within=0))


class Shop:
    """A payment service that records each charge, and optionally the entry's API."""

    def __init__(self, api="python3 app.py api"):
        self.charges, self.stall, self.stalled = [], False, threading.Event()
        shop = self

        class Service(BaseHTTPRequestHandler):
            def do_POST(self):
                order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["order"]
                if shop.stall:
                    shop.stall = False
                    shop.stalled.set()
                    self.rfile.read()  # Returns when the worker disconnects.
                    return
                shop.charges.append(order)
                self.send_response(204)
                self.end_headers()

        service = ThreadingHTTPServer((HOST, 0), Service)
        in_background(service.serve_forever)
        os.environ["SERVICE_URL"] = f"http://{HOST}:{service.server_port}"
        if api:
            self.port = free_port()
            Process(api, {"PORT": str(self.port)})
            wait_for_port(self.port)

    def submit(self, order):
        body = json.dumps({"order": order}).encode()
        urllib.request.urlopen(f"http://{HOST}:{self.port}/orders", body, SETUP_TIMEOUT).close()

    def wait_for_charge(self, order):
        wait_for(f"the charge of {order}", lambda: order in self.charges)

    def complete(self, order):
        """Submits an order and waits for its charge, which shows that the worker is running."""
        self.submit(order)
        self.wait_for_charge(order)

    def submit_and_stall(self, order):
        """Returns when the job is running. The service neither performs nor answers its request."""
        self.stall = True
        self.submit(order)
        wait_for(f"the job of {order}", self.stalled.is_set)

    def report(self, order, within=15):
        print("charged" if happens(lambda: order in self.charges, within) else "not charged")


def kill_during_job(worker_command):
    """Kills a worker while it runs a job, and reports whether its replacement finishes that job."""
    shop = Shop()
    worker = Process(worker_command)
    shop.submit_and_stall("interrupted")
    worker.crash_and_restart()
    shop.complete("later")
    shop.report("interrupted")
