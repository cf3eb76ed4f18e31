import os, time

import pymysql

database = pymysql.connect(
    host=os.environ["DB_HOST"], port=int(os.environ["DB_PORT"]), database=os.environ["DB_NAME"],
    user=os.environ["DB_USER"], password=os.environ["MYSQL_PWD"], autocommit=True,
)
cursor = database.cursor()

while True:
    if cursor.execute("select id from jobs order by id limit 1"):
        job = cursor.fetchone()
        cursor.execute("update accounts, pages set points = points + 1, visits = visits + 1")
        cursor.execute("delete from jobs where id = %s", job)
    else:
        time.sleep(0.1)
