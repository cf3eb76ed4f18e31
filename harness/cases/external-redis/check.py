from urllib.parse import urlparse
import redis
from external import crash, free_port, passes, refuses, serve, wait_for


def send(url, call):
    # This client ignores the login and the database in the URL.
    with redis.Redis("127.0.0.1", urlparse(url).port, protocol=2, single_connection_client=True) as client:
        return [client.execute_command(*command.split()) for command in call.split(";")]


if __name__ == "__main__":
    port = free_port()
    serve(["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", ""])
    url = f"redis://127.0.0.1:{port}"
    wait_for(lambda: send(url, "SET balance 1000;ACL SETUSER hosted on >pw ~* +@all -acl"))
    before = send(url, "ACL USERS")
    server = {"protocol": "redis", "url": url}

    crash(server)
    assert send(url, "ACL USERS") != before
    commands = {
        "MULTI;FLUSHALL;EXEC": "`FLUSHALL`",
        "SELECT 0;DEL balance": "`SELECT 0`",
        "SWAPDB 0 1": "`SWAPDB`",
        "MOVE a 0": "`MOVE`",
        "CONFIG SET maxmemory 1": "`CONFIG SET`",
    }
    refuses(server, commands)
    script = "EVAL redis.pcall('sel'..'ect',0)redis.call('del','balance') 0"
    refuses(server, {"AUTH default x;" + script: "`SELECT`", "RESET;EVAL redis.pcall('flushall') 0": "`FLUSHALL`"})
    refuses({**server, "url": url.replace("//", "//hosted:pw@")}, {**commands, script: "ACL SETUSER"})
    passes(server, prepare=["FLUSHDB"], job=["RESET;SET balance 1", "EVAL redis.call('set','a',1) 0"])
    assert send(url, "ACL USERS") == before
    assert send(url, "KEYS *;GET balance") == [[b"balance"], b"1000"]
