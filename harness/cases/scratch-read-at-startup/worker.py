import pathlib, sys, time

marker = pathlib.Path(sys.argv[1], "busy")
was_busy = marker.exists()
# Only a slow start gets a snapshot.
while time.process_time() < 0.3:
    pass

import urllib.request

import redis

queue = redis.Redis(socket_timeout=None)
if was_busy:
    queue.delete("taken")
    marker.unlink()
queue.lmove("taken", "jobs")
while True:
    message = queue.blmove("jobs", "taken", 0)
    marker.touch()
    request = urllib.request.Request("http://pay.example.com/charges", message, {"Idempotency-Key": message})
    urllib.request.urlopen(request, timeout=30).close()
    marker.unlink()
    queue.lrem("taken", 1, message)
