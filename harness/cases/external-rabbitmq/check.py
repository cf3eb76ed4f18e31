import base64, json, os
from pathlib import Path
from urllib.parse import urlparse
from urllib.request import Request, urlopen
import amqp
from external import crash, free_port, passes, serve, wait_for


def send(url, queue):
    url = urlparse(url)
    assert url.username != "guest"
    with amqp.Connection(f"{url.hostname}:{url.port}", url.username, url.password, virtual_host="/") as connection:
        connection.channel().queue_delete(queue)


def api(path, method="GET"):
    headers = {"Authorization": "Basic " + base64.b64encode(b"guest:guest").decode(), "Content-Type": "application/json"}
    request = Request(f"http://127.0.0.1:{management}/api/{path}", b'{"durable":true}', headers, method=method)
    return json.loads(urlopen(request).read() or "{}")


if __name__ == "__main__":
    port, management, mapper, distribution = (free_port() for _ in range(4))
    home = os.getcwd()
    Path("plugins").write_text("[rabbitmq_management].")
    Path("rabbitmq.conf").write_text(f"listeners.tcp.1 = 127.0.0.1:{port}\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {management}\n")
    files = {"CONF_ENV_FILE": "none", "CONFIG_FILE": "rabbitmq.conf", "ENABLED_PLUGINS_FILE": "plugins", "MNESIA_BASE": "data", "LOG_BASE": "log"}
    serve(["epmd", "-address", "127.0.0.1", "-port", str(mapper)])
    serve(["/usr/lib/rabbitmq/bin/rabbitmq-server"], env={
        **os.environ,
        **{f"RABBITMQ_{name}": f"{home}/{file}" for name, file in files.items()},
        "HOME": home,
        "ERL_EPMD_PORT": str(mapper),
        "RABBITMQ_DIST_PORT": str(distribution),
        "RABBITMQ_NODENAME": "external@localhost",
        "RUNNING_UNDER_SYSTEMD": "true",
    })
    wait_for(lambda: api("queues/%2F/orders", "PUT"))
    wait_for(amqp.Connection(f"127.0.0.1:{port}").connect)
    names = lambda: [item["name"] for kind in ("users", "vhosts", "queues") for item in api(kind)]
    before = names()
    server = {"protocol": "amqp", "url": f"amqp://guest:guest@127.0.0.1:{port}", "management_port": management}

    crash(server)
    [account] = [user for user in api("users") if user["name"] != "guest"]
    assert not account["tags"]
    assert "/" not in [right["vhost"] for right in api(f"users/{account['name']}/permissions")]
    passes(server, prepare=["orders"], job=["orders"])
    assert names() == before
