"""Calls the service that CALL names. One port serves all services, as with LocalStack."""
import os
import sys
from urllib.request import urlopen

from botocore.exceptions import ClientError

OBJECT = {"Bucket": "uploads", "Key": "never-stored.csv"}


def client(service):
    import boto3

    return boto3.client(service, endpoint_url="http://127.0.0.1:4566")


def call():
    match os.environ["CALL"]:
        case "s3":
            client("s3").get_object(**OBJECT)
        case "optional":
            try:
                client("s3").get_object(**OBJECT)
            except ClientError:
                return
            sys.exit("read an object that was never stored")
        case "presigned":
            urlopen(client("s3").generate_presigned_url("get_object", OBJECT))
        case "sns":
            client("sns").list_topics()
        case "dynamodb":
            client("dynamodb").list_tables()


if __name__ == "__main__":
    call()
