import os
import queue
import smtplib
import threading
import time

from kit.workers import Sqs

orders, jobs, places = Sqs(), queue.Queue(), threading.Semaphore(2)


def prefetch():
    """Takes one job ahead. It polls more often while a job is running, so it gets that job's copy first."""
    while places.acquire():
        while not (taken := orders.take(1, 0)):
            for _ in range(100):
                time.sleep(0.01)
                if jobs.unfinished_tasks:
                    break
        jobs.put(taken[0])


threading.Thread(target=prefetch, daemon=True).start()
while job := jobs.get():
    with smtplib.SMTP(*os.environ["SMTP"].split(":"), local_hostname="shop", timeout=60) as server:
        server.sendmail("shop@example.com", "ada@example.com", f"Subject: {job.id}\r\n\r\nThank you.")
    job.ack()
    jobs.task_done()
    places.release()
