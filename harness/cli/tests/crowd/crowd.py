"""Keeps many connections to one tap open at once, each in the middle of its request."""

import os
import resource
import socket
import struct
import sys
from urllib.parse import urlsplit

# What the harness may need for each connection, and for itself.
KIB_EACH = 64
KIB_ANYWAY = 32 * 1024


def harness_kib(field):
    with open(f"/proc/{os.getppid()}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith(field))


def request(number):
    path, code = ("/teapot", 418) if number % 3 else ("/well", 200)
    return f"GET {path} HTTP/1.1\r\nhost: service\r\n\r\n".encode(), code


def begin(address, number):
    client = socket.create_connection(address, timeout=120)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.sendall(request(number)[0][:12])
    return client


def finish(client, number):
    text, code = request(number)
    manner = number % 4
    if manner == 0:  # vanishes with a reset
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    elif manner == 1:  # half-open without a whole request: nothing is left to wait for
        client.shutdown(socket.SHUT_WR)
        rest = b"".join(iter(lambda: client.recv(4096), b""))
        assert not rest.startswith(b"HTTP/1.1 2"), rest
    else:  # writes and reads all at once, or byte by byte
        step = 1 if manner == 2 else 4096
        for at in range(12, len(text), step):
            client.sendall(text[at : at + step])
        head = b""
        while b"\r\n\r\n" not in head:
            more = client.recv(step)
            assert more, f"connection {number} ended after {head}"
            head += more
        assert head.startswith(b"HTTP/1.1 %d " % code), (number, head)
    client.close()


def main(url, size):
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(most, size + 64), most))
    address = (urlsplit(url).hostname, urlsplit(url).port)
    before = harness_kib("VmRSS")
    clients = [begin(address, number) for number in range(size)]
    # The last first: all others are still there, and stand in its way if anything can.
    for number in reversed(range(size)):
        finish(clients[number], number)
    grown = harness_kib("VmHWM") - before
    assert grown < KIB_ANYWAY + size * KIB_EACH, f"the harness grew by {grown} KiB"
    print(f"all were answered; {size} connections took {grown} KiB")


main(sys.argv[1], int(sys.argv[2]))
