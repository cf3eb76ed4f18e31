from kit.redis_jobs import *

# All queue operations are scripts, and two declare no keys. The broken variant acknowledges first.
def loop(r):
    take = r.register_script("local job = redis.call('LPOP', KEYS[1]); if job then redis.call('SADD', 'doing', job) end; return job")
    done = r.register_script("redis.call('SREM', 'doing', ARGV[1])")
    r.eval("for _, job in ipairs(redis.call('SPOP', 'doing', 100)) do redis.call('LPUSH', 'jobs', job) end", 0)
    while True:
        raw = take(["jobs"])
        if not raw:
            time.sleep(0.1)
            continue
        if BROKEN:
            done(args=[raw])
        work(r, json.loads(raw)["job"])
        done(args=[raw])

serve(loop)
