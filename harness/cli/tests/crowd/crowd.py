"""Opens many connections to one proxy at once, each with a partly sent request."""

import os
import resource
import socket
import struct
import sys
from urllib.parse import urlsplit

# Memory budget of the harness: per connection, and fixed overhead.
MAX_KIB_PER_CONNECTION = 64
MAX_KIB_OVERHEAD = 32 * 1024


def harness_kib(field):
    with open(f"/proc/{os.getppid()}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith(field))


def request(number):
    path, code = ("/teapot", 418) if number % 3 else ("/ok", 200)
    return f"GET {path} HTTP/1.1\r\nhost: service\r\n\r\n".encode(), code


def begin(address, number):
    client = socket.create_connection(address, timeout=120)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.sendall(request(number)[0][:12])
    return client


def finish(client, number):
    text, code = request(number)
    mode = number % 4
    if mode == 0:  # Reset the connection.
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    elif mode == 1:  # Half-close in the middle of the request. The proxy must close its side.
        client.shutdown(socket.SHUT_WR)
        rest = b"".join(iter(lambda: client.recv(4096), b""))
        assert not rest.startswith(b"HTTP/1.1 2"), rest
    else:  # Finish the request, either byte by byte or all at once.
        step = 1 if mode == 2 else 4096
        for offset in range(12, len(text), step):
            client.sendall(text[offset : offset + step])
        head = b""
        while b"\r\n\r\n" not in head:
            chunk = client.recv(step)
            assert chunk, f"connection {number} ended after {head}"
            head += chunk
        assert head.startswith(b"HTTP/1.1 %d " % code), (number, head)
    client.close()


def main(url, size):
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard_limit, size + 64), hard_limit))
    address = (urlsplit(url).hostname, urlsplit(url).port)
    before = harness_kib("VmRSS")
    clients = [begin(address, number) for number in range(size)]
    # Finish in reverse order, to show that earlier connections do not block later ones.
    for number in reversed(range(size)):
        finish(clients[number], number)
    growth = harness_kib("VmHWM") - before
    assert growth < MAX_KIB_OVERHEAD + size * MAX_KIB_PER_CONNECTION, f"harness memory grew by {growth} KiB"
    print(f"all were answered; {size} connections used {growth} KiB")


main(sys.argv[1], int(sys.argv[2]))
