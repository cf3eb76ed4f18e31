import os, shutil, sys
import redis
from kit.lists import jobs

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
for job in jobs(queue):
    queue.sadd("done", job)
