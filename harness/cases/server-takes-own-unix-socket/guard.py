"""Runs a command beside the developer's own server. Exits with 9 if that server has lost its socket."""
import socket, subprocess, sys

server = socket.socket(socket.AF_UNIX)
server.bind("web.sock")
server.listen()
status = subprocess.call(sys.argv[1:])
sys.exit(9 if socket.socket(socket.AF_UNIX).connect_ex("web.sock") else status)
