import os, time

import boto3, psycopg

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
s3 = boto3.client("s3")

while True:
    if job := database.execute("update jobs set attempts = attempts + 1 returning id, order_id, attempts").fetchone():
        place = {"Bucket": "invoices", "Key": f"{job[1]}.txt"}
        encryption = {"ServerSideEncryption": "AES256"} if job[2] == 1 else {}
        s3.put_object(**place, **encryption, Body=b"Invoice")
        print(s3.generate_presigned_url("get_object", place), flush=True)
        database.execute("delete from jobs where id = %s", (job[0],))
    else:
        time.sleep(0.1)
