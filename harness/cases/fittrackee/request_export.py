"""Logs in and requests an export of the user's data. Usage: request_export.py URL EMAIL"""
import sys

import requests

api = f"{sys.argv[1]}/api/auth"
login = requests.post(f"{api}/login", json={"email": sys.argv[2].lower(), "password": "gallery-only"})
login.raise_for_status()
headers = {"Authorization": f"Bearer {login.json()['auth_token']}"}
reply = requests.post(f"{api}/account/export/request", headers=headers)
# This answer tells a client that repeats its request that the first one has arrived.
if "exists" not in reply.text:
    reply.raise_for_status()
