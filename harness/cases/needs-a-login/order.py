"""Fetches a token, places an order with it, and prints the order's ID."""
import sys
from http.client import HTTPConnection

address, key = sys.argv[1:]
api = HTTPConnection(address)
api.request("GET", "/token")
api.request("POST", "/orders", f"token={api.getresponse().read().decode()}&key={key}")
response = api.getresponse()
if response.status != 200:
    sys.exit(f"the API responded with {response.status}")
print(response.read().decode())
