import json
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import Request, urlopen
import redis
from kit.lists import jobs


def load(path):
    return dict(line.split("=", 1) for line in Path(path).read_text().splitlines())


def send(body, kind):
    urlopen(Request("http://mail.example.com/send", body.encode(), {"Content-Type": kind}), timeout=5)
    print(body, flush=True)


settings = load(".env") | load("config/.env.local")
# No env file has these two, so only their names give them away.
token = "CANARY" + "nested1"
password = "CANARY" + " form/2"
print(settings, flush=True)
queue = redis.Redis()
for job in jobs(queue):
    body = {"api_key": settings["MAIL_API_KEY"], "sender": settings["SENDER"], "text": job.decode()}
    send(json.dumps(body), "application/json")
    send(json.dumps({"a": [{"accessToken": token, "password": "pw!"}]}), "application/json")
    send(urlencode({"user[password]": password}), "application/x-www-form-urlencoded")
