"""Restarts PostgreSQL while the worker is idle, and then submits a job."""
import os, signal

import psycopg

import testbed


def count_jobs():
    with psycopg.connect(os.environ["DATABASE_URL"]) as connection:
        return connection.execute("select count(*) from saq_jobs").fetchone()[0]


postgres = testbed.postgres()
testbed.Process("python3 app.py prepare").finish()
shop = testbed.Shop()
testbed.Process("python3 -m saq app.settings")
shop.complete("first")
testbed.wait_for("the first job to finish", lambda: count_jobs() == 0)
postgres.signal(signal.SIGINT)
postgres.finish()
postgres.start()
shop.submit("later")
shop.report("later", within=30)
