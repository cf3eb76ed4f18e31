import os, sys
import psycopg2, redis

connection = psycopg2.connect(os.environ["DATABASE_URL"])
connection.autocommit = True
db = connection.cursor()
cache = redis.Redis.from_url(os.environ["REDIS_URL"])
if sys.argv[1] == "seed":
    db.execute("create table parcels (body text)")
    cache.delete("cache:parcels")  # Like a model's save hook.
    sys.exit()
while True:
    if job := cache.blpop("jobs", 1):
        db.execute("insert into parcels values (%s)", [job[1].decode()])
