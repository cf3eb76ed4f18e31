from redis import Redis

redis = Redis(port=6379)
while True:
    if job := redis.brpoplpush("jobs", "busy", 1):
        redis.lrem("busy", 1, job)
        redis.sadd("shipped", job)
