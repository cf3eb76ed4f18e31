import json, os
from urllib.request import Request, urlopen
from tiny import Redis


def post(url, body, token):
    print(url, token, flush=True)
    urlopen(Request(url, json.dumps(body).encode(), {"Authorization": "Bearer " + token}), timeout=20)


redis = Redis()
while True:
    job = redis("LINDEX", "busy", 0) or redis("BRPOPLPUSH", "jobs", "busy", 1)
    if job:
        post("https://sms.example/send?api_key=" + os.environ["SMS_API_KEY"], json.loads(job), os.environ["PAY_SECRET_KEY"])
        post(os.environ["CHAT_WEBHOOK_URL"], json.loads(job), "none")
        urlopen(Request("https://pay.example/pay", job.encode(), {"X-Key": "CANARYsource"}))
        redis("LREM", "busy", 1, job)
