"""HTTP calls to external services, and checkpoints."""

import json
import os
import urllib.request

# Ignore proxy settings in the environment.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def send(url, value=None, headers=()):
    data = None if value is None else json.dumps(value).encode()
    request = urllib.request.Request(url, data=data, headers=dict(headers))
    with OPENER.open(request, timeout=5) as response:
        return response.read()


def fetch_article(name):
    return send(f"{os.environ['DESK_CATALOG']}/articles/{name}/prices")


def request_parcel(number):
    carrier = os.environ["DESK_CARRIER"]
    send(f"{carrier}/parcels", {"weight": 1}, {"X-Order": str(number)})


def announce(stage, message_id):
    """Reports a checkpoint to the harness. Does nothing outside a rehearsal."""
    url = os.environ.get("DESK_STAGES")
    if url:
        send(f"{url}/{stage}", {"message_id": message_id})
