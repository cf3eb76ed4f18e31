import os, shutil, sys
import redis

if "prepare" in sys.argv:
    shutil.rmtree("stale")
    os.mkdir("stale")
    with open("prices.txt", "a") as prices:
        prices.write("seeded\n")
    with open("setting.txt", "w") as setting:
        setting.write("prepared")
    sys.exit()
assert os.listdir("stale") == [] and open("setting.txt").read() == "prepared"
prices = open("prices.txt").read()
assert prices.count("seeded") == 1 and os.environ["PRICE"] in prices, prices
queue = redis.Redis()
while True:
    job = queue.lindex("busy", 0) or queue.brpoplpush("jobs", "busy", 1)
    if job:
        queue.sadd("done", job)
        queue.lrem("busy", 1, job)
