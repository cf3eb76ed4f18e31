"""Helpers for the programs of the cases. This package has no deliberate bugs.

Libraries are imported where they are used, because imports take most of the time of these short-lived processes.
"""
import os

VARIANT = os.environ.get("VARIANT", "fixed")
BROKEN = VARIANT == "broken"


def database(**options):
    """Returns a PostgreSQL connection in autocommit mode."""
    import psycopg

    return psycopg.connect(os.environ["DATABASE_URL"], autocommit=True, **options)


def sqs_client(endpoint, **options):
    """Returns a boto3 client that does not retry."""
    import boto3
    from botocore.config import Config

    return boto3.client("sqs", endpoint_url=endpoint, config=Config(retries={"total_max_attempts": 1}, **options))
