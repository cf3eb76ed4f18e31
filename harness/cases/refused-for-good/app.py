"""Posts a letter for each job, and drops the job if the service refuses it."""

import urllib.error
import urllib.request

import redis

queue = redis.Redis()
while True:
    if job := queue.blmove("jobs", "busy", 4):
        try:
            urllib.request.urlopen("http://post.example.com/letters", job, timeout=10)
        except urllib.error.HTTPError as error:
            print("refused with", error.code)
        queue.lrem("busy", 1, job)
