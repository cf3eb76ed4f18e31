"""Marks an order as paid. The job of a dead worker is claimed again after an hour."""
import os, urllib.request
import jobs


def handle(job):
    url = f"{os.environ['SHOP_URL']}/orders/{job['id']}"
    urllib.request.urlopen(urllib.request.Request(url, b"paid", method="PUT"))


jobs.consume(handle, lease=3_600_000)
