from tiny import Redis

redis = Redis("localhost", 11091)
while True:
    job = redis("LINDEX", "busy", 0) or redis("BRPOPLPUSH", "jobs", "busy", 1)
    if job:
        redis("SADD", "done", job)
        redis("LREM", "busy", 1, job)
