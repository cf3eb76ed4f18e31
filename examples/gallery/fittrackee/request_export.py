"""Logs in and requests an export of the user's data. Usage: request_export.py URL EMAIL"""
import sys

import requests

api = f"{sys.argv[1]}/api/auth"
login = requests.post(f"{api}/login", json={"email": sys.argv[2], "password": "gallery-only"})
login.raise_for_status()
headers = {"Authorization": f"Bearer {login.json()['auth_token']}"}
requests.post(f"{api}/account/export/request", headers=headers).raise_for_status()
