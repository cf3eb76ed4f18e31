"""Checks that redis-py gets the same replies with and without the proxy, in RESP2 and RESP3."""
import threading

from kit.redis_jobs import *


def attempt(call):
    try:
        return call()
    except redis.RedisError as error:
        return repr(error)


def values(r):
    yield r.set("bytes", bytes(range(256)) * 8192), r.get("bytes"), r.get("nothing")
    yield r.hset("hash", mapping={"a": 1, "b": ""}), r.hgetall("hash")
    yield r.sadd("set", 1, 2), r.smembers("set"), r.incrbyfloat("number", 0.5)
    yield r.zadd("sorted", {"a": 1.5, "b": float("inf")}), r.zpopmin("sorted", 2)
    yield attempt(lambda: r.lpush("hash", 1)), attempt(lambda: r.execute_command("NOSUCH"))


def pipelines(r):
    for transaction in (False, True):
        pipe = r.pipeline(transaction)
        for _ in range(100):
            pipe.incr("count")
        yield repr(pipe.lpush("count", 1).eval("return 1", 0).execute(raise_on_error=False))
    yield attempt(r.pipeline().incr("count").execute_command("GET").execute), r.get("count")
    with r.pipeline() as pipe:
        pipe.watch("count")
        yield pipe.eval("return 1", 0), r.incr("count")
        pipe.multi()
        yield attempt(pipe.incr("count").execute)


def pops(r):
    yield r.blpop("list", 0.01)
    threading.Thread(target=r.rpush, args=("list", "a", "b")).start()
    yield r.blmove("list", "other", 0), r.brpop("list")


def streams(r):
    yield r.xgroup_create("stream", "group", mkstream=True), r.xadd("stream", {"a": 1}, "1-1")
    yield r.xreadgroup("group", "one", {"stream": ">"}, block=10)
    yield r.xautoclaim("stream", "group", "two", 0), r.xack("stream", "group", "1-1")


def scripts(r):
    yield r.register_script("return {redis.call('INCR', KEYS[1]), {ARGV[1]}, false}")(["n"], ["\r\n"])
    yield r.eval("redis.setresp(3); return {map={a={double=1.5}}}", 0), r.eval("return nil", 0)
    yield attempt(lambda: r.eval("redis.call('INCR', 'n'); error('midway')", 0)), r.get("n")
    yield attempt(lambda: r.evalsha("0" * 40, 0)), attempt(lambda: r.execute_command("EVAL"))


def channels(r):
    with r.pubsub() as listener:
        events = listener.listen()
        listener.subscribe("news")
        yield next(events), r.publish("news", "one"), next(events)
        listener.unsubscribe("news")
        yield next(events)


def collect_replies(url, protocol, part):
    with redis.Redis.from_url(url, protocol=protocol, socket_timeout=60) as r:
        replies = list(part(r))
        r.delete("bytes", "hash", "set", "number", "count", "other", "stream", "n")
        return replies


proxy, server = os.environ["REDIS_URL"], os.environ["DIRECT_URL"]
for protocol in (2, 3):
    for part in (values, pipelines, pops, streams, scripts, channels):
        proxied, direct = collect_replies(proxy, protocol, part), collect_replies(server, protocol, part)
        for actual, expected in zip(proxied, direct, strict=True):
            assert actual == expected, f"RESP{protocol}, {part.__name__}: expected {expected!r:.500}, got {actual!r:.500}"

# The worker processes messages only if all the checks above passed.
r = connect()
while True:
    if raw := r.blmove("jobs", "doing", 1):
        work(r, json.loads(raw)["job"])
        r.lrem("doing", 1, raw)
